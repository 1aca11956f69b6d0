//! Applies the document [`AUTH_DOCUMENT`], which binds credentials to tenants and roles.
//!
//! Invariant: a node whose copy of the document is invalid accepts only the token of `--auth.operator-token-file`.

mod author;
mod expiry;
mod grant_entry;
mod granted_tenants;
mod identity;
mod oidc;
mod policy;
mod tenant_label;
mod token;

use std::path::Path;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use pharos_cluster::meta::Documents;
use pharos_fs::{Disk, read_text};
use pharos_http_client::ClientContext;
use pharos_model::TimestampMs;
use pharos_watch::TakeLatest;
use prometheus::Registry;
use tokio::sync::watch;
use tracing::{error, info};

use expiry::ExpiryMetric;
pub use granted_tenants::GrantedTenants;
pub use identity::{Access, Identity, Refusal, Requirement, Role};
use oidc::KeyFetcher;
pub use oidc::is_jwt;
pub use policy::{Mode, Policy};
pub use tenant_label::TenantLabel;
pub use token::{TokenHash, new_token};

pub const AUTH_DOCUMENT: &str = "auth.yml";

/// The credentials of a request.
#[derive(Debug)]
pub enum Credentials<'a> {
    None,
    Token(TokenHash),
    /// A JSON Web Token that has not been verified.
    Jwt(&'a str),
    /// A user of `--web.config.file` whose password has been verified.
    User(&'a str),
    /// The subject alternative names of a client certificate that has been verified.
    Certificate(&'a [String]),
    /// An `Authorization` header with neither a token nor a verified password.
    Unrecognized,
}

/// How a node treats requests.
#[derive(Clone, Debug)]
pub enum AuthState {
    /// There is no policy. Only an operator token can restrict the admin routes.
    Open,
    Policy(Arc<Policy>),
    /// The document is invalid, or it is missing although `--auth.required` is set.
    Closed,
}

impl AuthState {
    pub fn is_enforced(&self) -> bool {
        match self {
            Self::Open => false,
            Self::Policy(policy) => policy.mode == Mode::Enforce,
            Self::Closed => true,
        }
    }

    /// Returns whether a route with this requirement is served without credentials, even if the policy is enforced.
    pub fn is_public(&self, requirement: Requirement) -> bool {
        match requirement {
            Requirement::Nothing => true,
            Requirement::Metrics => matches!(self, Self::Policy(policy) if policy.has_public_metrics),
            _ => false,
        }
    }
}

/// Finds the identity of a request in this node's newest copy of the document.
#[derive(Debug)]
pub struct Authenticator {
    /// Locked only after a document has changed, so that one request parses it for all.
    documents: Mutex<watch::Receiver<Arc<Documents>>>,
    is_required: bool,
    operator: Option<(TokenHash, Arc<Identity>)>,
    parsed: ArcSwapOption<Parsed>,
    key_fetcher: KeyFetcher,
    expiry_metric: ExpiryMetric,
}

#[derive(Debug)]
struct Parsed {
    /// Has seen the documents that `state` comes from, and detects newer ones with one atomic read.
    seen: watch::Receiver<Arc<Documents>>,
    /// The version of the document, which is 0 if it is missing.
    version: u64,
    state: AuthState,
}

/// Reads the file of `--auth.operator-token-file`.
pub fn read_operator_token(file: &Path) -> Result<TokenHash, String> {
    let text = read_text(&Disk, file).map_err(|error| error.to_string())?;
    TokenHash::of(text.trim().as_bytes())
        .ok_or_else(|| "the file must hold a token from `pharos auth token`".to_owned())
}

impl Authenticator {
    pub fn new(
        documents: watch::Receiver<Arc<Documents>>,
        is_required: bool,
        operator: Option<TokenHash>,
        client: ClientContext,
        registry: &Registry,
    ) -> prometheus::Result<Self> {
        let operator = operator.map(|hash| (hash, Arc::new(Identity::operator("--auth.operator-token-file"))));
        let key_fetcher = KeyFetcher::new(client, registry)?;
        Ok(Self {
            documents: Mutex::new(documents),
            is_required,
            operator,
            parsed: ArcSwapOption::empty(),
            key_fetcher,
            expiry_metric: ExpiryMetric::register(registry)?,
        })
    }

    /// Returns the state for the next request. It is not cached by a background task, which could lag behind.
    pub fn state(&self) -> AuthState {
        match &*self.parsed.load() {
            Some(parsed) if matches!(parsed.seen.has_changed(), Ok(false)) => parsed.state.clone(),
            _ => self.refresh(),
        }
    }

    fn refresh(&self) -> AuthState {
        let mut seen = self.documents.lock();
        let documents = seen.take_latest();
        let current = documents.get(AUTH_DOCUMENT).map(|document| document.current());
        let (version, text) = current.map_or((0, ""), |current| (current.version, current.content.as_str()));
        let state = match &*self.parsed.load() {
            Some(parsed) if parsed.version == version => parsed.state.clone(),
            _ => {
                let state = self.parse(version, text);
                // A request for the metrics asks for the state first, so it sees the current document.
                self.expiry_metric.show(&state);
                state
            }
        };
        self.parsed.store(Some(Arc::new(Parsed { seen: seen.clone(), version, state: state.clone() })));
        state
    }

    fn parse(&self, version: u64, text: &str) -> AuthState {
        match Policy::read(text) {
            Ok(Some(mut policy)) => {
                if let Some(Parsed { state: AuthState::Policy(previous), .. }) = self.parsed.load().as_deref() {
                    policy.oidc.inherit_keys(&previous.oidc);
                }
                info!(version, mode = ?policy.mode, "using the cluster's document auth.yml");
                AuthState::Policy(Arc::new(policy))
            }
            Ok(None) if self.is_required => AuthState::Closed,
            Ok(None) => AuthState::Open,
            Err(err) => {
                error!(version, err, "the cluster's document auth.yml is invalid, so this node refuses requests");
                AuthState::Closed
            }
        }
    }

    pub fn has_operator_token(&self) -> bool {
        self.operator.is_some()
    }

    /// Returns the identity of `--auth.operator-token-file` if the credentials are its token.
    pub fn operator(&self, credentials: &Credentials<'_>) -> Option<&Arc<Identity>> {
        let (hash, operator) = self.operator.as_ref()?;
        matches!(credentials, Credentials::Token(given) if given == hash).then_some(operator)
    }

    /// Returns the identity that has these credentials. It waits only if the signing key of a JWT must be fetched.
    pub async fn identify(
        &self,
        state: &AuthState,
        credentials: &Credentials<'_>,
        now_ms: TimestampMs,
    ) -> Result<Arc<Identity>, Refusal> {
        if let Some(operator) = self.operator(credentials) {
            return Ok(Arc::clone(operator));
        }

        let AuthState::Policy(policy) = state else { return Err(Refusal::NoPolicy) };
        let identity = match credentials {
            Credentials::None => return Err(Refusal::NoCredentials),
            Credentials::Token(hash) => policy.by_token.get(hash),
            Credentials::Jwt(token) => {
                // The box keeps the future of all other requests small.
                return Box::pin(policy.oidc.identify(token, &self.key_fetcher, now_ms)).await.map(Arc::new);
            }
            Credentials::User(user) => policy.by_user.get(*user),
            Credentials::Certificate(names) => names.iter().find_map(|name| policy.by_certificate.get(name)),
            Credentials::Unrecognized => None,
        };

        let identity = Arc::clone(identity.ok_or(Refusal::UnknownCredentials)?);
        if identity.has_expired(now_ms) { Err(Refusal::Expired(identity)) } else { Ok(identity) }
    }

    /// Returns the sentences of the cluster status about identities that have expired or soon will.
    pub fn problems(&self, now_ms: TimestampMs) -> Vec<String> {
        expiry::problems(&self.state(), now_ms)
    }

    /// Validates a new version of the document. Returns its warnings.
    pub fn check(&self, text: &str, now_ms: TimestampMs) -> Result<Vec<String>, String> {
        let Some(policy) = Policy::read(text)? else { return Ok(Vec::new()) };
        // An operator from OIDC does not count, because nothing shows that the provider issues such a token.
        let has_operator = policy.identities().any(|it| it.is_operator() && !it.has_expired(now_ms));
        if policy.mode == Mode::Enforce && !has_operator && self.operator.is_none() {
            let advice = "grant the role operator to one of its identities, or set --auth.operator-token-file";
            return Err(format!("nobody could change it again: {advice}"));
        }
        Ok(policy.warnings())
    }
}

#[cfg(test)]
mod tests {
    use pharos_http_client::EnvironmentProxies;
    use pharos_model::Clock;
    use pharos_model::clock::ManualClock;

    use super::*;

    const OPERATOR: &str =
        "identities: [{name: a, user: u, expires: '1970-01-01T00:00:01Z', grants: [{roles: [operator]}]}]";

    pub(crate) fn client_context(clock: Arc<dyn Clock>) -> ClientContext {
        let proxies = EnvironmentProxies::from_lookup(|_: &str| None);
        let user_agent = "test".parse().unwrap();
        ClientContext { fs: Arc::new(Disk), clock, proxies, user_agent, servers: None }
    }

    fn authenticator(operator: Option<TokenHash>) -> Authenticator {
        let client = client_context(Arc::new(ManualClock::default()));
        Authenticator::new(watch::Sender::default().subscribe(), false, operator, client, &Registry::new()).unwrap()
    }

    fn token(byte: u8) -> TokenHash {
        TokenHash::of(new_token([byte; 32]).as_bytes()).unwrap()
    }

    #[tokio::test]
    async fn an_invalid_document_admits_only_the_operator_token() {
        let auth = authenticator(Some(token(1)));
        let state = auth.parse(1, "mode: lenient");
        assert!(state.is_enforced());
        assert!(auth.identify(&state, &Credentials::Token(token(1)), 0).await.unwrap().is_operator());
        for credentials in [Credentials::Token(token(2)), Credentials::User("u"), Credentials::None] {
            assert_eq!(auth.identify(&state, &credentials, 0).await.unwrap_err(), Refusal::NoPolicy);
        }
    }

    #[tokio::test]
    async fn an_identity_ends_at_its_expiry() {
        let auth = authenticator(None);
        let state = auth.parse(1, OPERATOR);
        assert_eq!(auth.identify(&state, &Credentials::User("u"), 999).await.unwrap().name, "a");
        let refusal = auth.identify(&state, &Credentials::User("u"), 1000).await.unwrap_err();
        assert!(matches!(refusal, Refusal::Expired(identity) if identity.name == "a"));
    }

    #[test]
    fn a_document_is_rejected_if_it_locks_everybody_out() {
        let auth = authenticator(None);
        assert_eq!(auth.check(OPERATOR, 0), Ok(vec![]));
        assert_eq!(auth.check("", 0), Ok(vec![]));
        assert!(auth.check(OPERATOR, 1000).unwrap_err().contains("nobody could change it"));
        assert_eq!(auth.check("mode: report", 0), Ok(vec![]));
        assert_eq!(authenticator(Some(token(1))).check("identities: []", 0), Ok(vec![]));
    }
}
