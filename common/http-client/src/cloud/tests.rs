//! Tests of Google and Azure tokens against one loopback server.

use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use http::header::AUTHORIZATION;
use pharos_config::Secret;
use pharos_fs::InMemory;
use pharos_model::clock::ManualClock;
use pharos_test_server::{TestServer, respond};
use serde_json::{Value, json};

use super::azure::{AzureIdentity, AzureTokens, Certificate};
use super::google::GoogleTokens;
use super::*;

const SCOPE: &str = "https://www.googleapis.com/auth/compute.readonly";

/// Starts a server whose tokens encode who requested them and how.
async fn tokens() -> TestServer {
    TestServer::start_reading(|request, body| {
        let query = request.uri.query().unwrap_or_default();
        let mut form = String::from_utf8_lossy(body).into_owned();
        if let Some((start, statement)) = form.clone().split_once("assertion=ey") {
            // The assertion is a JWT signed by the client. Only its middle part, the claims, matters here.
            let claims =
                BASE64_URL_SAFE_NO_PAD.decode(statement.split('.').nth(1).unwrap_or_default()).unwrap_or_default();
            let claims: Value = serde_json::from_slice(&claims).unwrap_or_default();
            form = format!("{start}{}+{}+{}", claims["iss"], claims["aud"], claims["scope"]).replace('"', "");
        }
        let is_known = request.headers.get("metadata-flavor").is_some_and(|value| value == "Google")
            || request.headers.get("metadata").is_some_and(|value| value == "true")
            || request.method == Method::POST;
        let token = format!("{}?{query}{form}", request.uri.path());
        match is_known {
            true => respond(200, "application/json", json!({"access_token": token, "expires_in": 3600}).to_string()),
            false => respond(403, "text/plain", "who are you?"),
        }
    })
    .await
}

struct Case {
    server: TestServer,
    clock: Arc<ManualClock>,
    context: ClientContext,
}

impl Case {
    async fn new() -> Self {
        let server = tokens().await;
        let clock = Arc::new(ManualClock::at(1_767_225_600_000));
        let account = json!({
            "type": "service_account", "client_email": "me@p", "private_key_id": "k", "private_key": include_str!("../testdata/rsa.pem"),
        });
        let user = json!({"type": "authorized_user", "client_id": "c", "client_secret": "s", "refresh_token": "r"});
        let files = [
            ("/account.json", account.to_string()),
            ("/home/.config/gcloud/application_default_credentials.json", user.to_string()),
            ("/other.json", json!({"type": "gdch_service_account"}).to_string()),
            ("/federated", "jwt\n".to_owned()),
        ];
        let files = files.iter().map(|(path, text)| (*path, text.as_str()));
        let context = ClientContext {
            fs: Arc::new(InMemory::new(files)),
            clock: clock.clone(),
            proxies: Default::default(),
            user_agent: HeaderValue::from_static("Pharos/test"),
            servers: None,
        };
        Self { server, clock, context }
    }

    fn clouds(&self, variables: &[(&str, &str)]) -> Clouds {
        let variable =
            |name: &str| variables.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned());
        Clouds::at(self.server.url("/"), variable)
    }

    async fn google(&self, variables: &[(&str, &str)]) -> String {
        let tokens = GoogleTokens::new("", SCOPE, self.clouds(variables), self.context.clone()).unwrap();
        let mut headers = HeaderMap::new();
        shown(tokens.authorize(&mut headers).await, &headers)
    }

    async fn azure(&self, identity: AzureIdentity, variables: &[(&str, &str)]) -> String {
        let authority = "https://login.microsoftonline.com";
        let resource = "https://management.azure.com";
        let clouds = self.clouds(variables);
        let tokens = AzureTokens::new(identity, authority, resource, clouds, self.context.clone()).unwrap();
        let mut headers = HeaderMap::new();
        shown(tokens.authorize(&mut headers).await, &headers)
    }
}

fn shown(result: Result<(), CloudError>, headers: &HeaderMap) -> String {
    result.map_or_else(|error| error.to_string(), |()| headers[AUTHORIZATION].to_str().unwrap().to_owned())
}

#[tokio::test]
async fn google_tokens_are_requested_as_by_its_own_tools() {
    let case = Case::new().await;
    let jwt =
        "grant_type=urn%3Aietf%3Aparams%3Aoauth%3Agrant-type%3Ajwt-bearer&me@p+https://oauth2.googleapis.com/token";
    for (variables, expected) in [
        (
            &[("GOOGLE_APPLICATION_CREDENTIALS", "/account.json"), ("HOME", "/home")][..],
            format!("Bearer /oauth2.googleapis.com/token?{jwt}+{SCOPE}"),
        ),
        (
            &[("HOME", "/home")],
            "Bearer /oauth2.googleapis.com/token?grant_type=refresh_token&client_id=c&client_secret=s&refresh_token=r"
                .into(),
        ),
        (
            &[("HOME", "/nowhere")],
            "Bearer /metadata.google.internal/computeMetadata/v1/instance/service-accounts/default/token?\
             scopes=https%3A%2F%2Fwww.googleapis.com%2Fauth%2Fcompute.readonly"
                .into(),
        ),
        (
            &[("GOOGLE_APPLICATION_CREDENTIALS", "/other.json")],
            "Google credentials in /other.json: only service_account, authorized_user and external_account are \
             supported"
                .into(),
        ),
    ] {
        assert_eq!(case.google(variables).await, expected, "{variables:?}");
    }
    let error = case.google(&[("GOOGLE_APPLICATION_CREDENTIALS", "/none.json")]).await;
    assert!(error.starts_with("Google credentials in /none.json: "), "{error}");
}

#[tokio::test]
async fn azure_tokens_are_requested_with_the_available_credentials() {
    let case = Case::new().await;
    let log_in = "Bearer /login.microsoftonline.com/t/oauth2/v2.0/token?grant_type=client_credentials&client_id=c\
                  &scope=https%3A%2F%2Fmanagement.azure.com%2F.default";
    let machine = "Bearer /169.254.169.254/metadata/identity/oauth2/token?api-version=2018-02-01\
                   &resource=https%3A%2F%2Fmanagement.azure.com";
    let jwt =
        "&client_assertion_type=urn%3Aietf%3Aparams%3Aoauth%3Aclient-assertion-type%3Ajwt-bearer&client_assertion=jwt";
    let workload = [("AZURE_FEDERATED_TOKEN_FILE", "/federated"), ("AZURE_TENANT_ID", "t"), ("AZURE_CLIENT_ID", "c")];
    let secret = [("AZURE_CLIENT_SECRET", "s"), ("AZURE_TENANT_ID", "t"), ("AZURE_CLIENT_ID", "c")];
    let none = String::new;
    let own = || AzureIdentity::Workload { tenant: none(), client: none(), token_file: none() };
    let of_environment = || AzureIdentity::Environment { tenant: none() };
    for (identity, variables, expected) in [
        (
            AzureIdentity::Secret { tenant: "t".into(), client: "c".into(), secret: Secret::new("s") },
            &[][..],
            format!("{log_in}&client_secret=s"),
        ),
        (own(), &workload, format!("{log_in}{jwt}")),
        (
            own(),
            &workload[..1],
            "no Azure workload identity: AZURE_FEDERATED_TOKEN_FILE, AZURE_TENANT_ID and AZURE_CLIENT_ID must be set"
                .into(),
        ),
        (AzureIdentity::Managed { client: "c".into() }, &[], format!("{machine}&client_id=c")),
        (of_environment(), &secret, format!("{log_in}&client_secret=s")),
        (of_environment(), &workload, format!("{log_in}{jwt}")),
        (of_environment(), &[], machine.to_owned()),
    ] {
        assert_eq!(case.azure(identity, variables).await, expected, "{variables:?}");
    }
}

#[tokio::test]
async fn an_azure_assertion_names_its_certificate_by_thumbprint() {
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = rcgen::CertificateParams::new(vec!["me".into()]).unwrap().self_signed(&key).unwrap();
    let mut case = Case::new().await;
    let both = certificate.pem() + include_str!("../testdata/rsa.pem");
    let files = [("/both.pem", both.as_str()), ("/key.pem", include_str!("../testdata/rsa.pem"))];
    case.context.fs = Arc::new(InMemory::new(files));
    let own = |file: &str, key_file: &str| Certificate {
        tenant: "t".into(),
        client: "c".into(),
        file: file.into(),
        key_file: key_file.into(),
        sends_chain: true,
    };
    let statements = Arc::<parking_lot::Mutex<Vec<String>>>::default();
    let noting = statements.clone();
    let server = TestServer::start_reading(move |_, body| {
        let form = String::from_utf8_lossy(body).into_owned();
        noting.lock().push(form.split_once("client_assertion=").unwrap().1.to_owned());
        respond(200, "application/json", r#"{"access_token": "x", "expires_in": 3600}"#)
    })
    .await;
    let authorize = async |own| {
        let authority = "https://login.microsoftonline.com";
        let resource = "https://monitor.azure.com/";
        let clouds = Clouds::at(server.url("/"), |_| None);
        let identity = AzureIdentity::Certificate(own);
        let tokens = AzureTokens::new(identity, authority, resource, clouds, case.context.clone()).unwrap();
        tokens.authorize(&mut HeaderMap::new()).await.map_err(|error| error.to_string())
    };
    authorize(own("/both.pem", "")).await.unwrap();
    authorize(own("/both.pem", "/key.pem")).await.unwrap();
    for statement in statements.lock().iter() {
        let parts: Vec<_> = statement.split('.').collect();
        let part = |at: usize| -> Value {
            serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(parts[at]).unwrap()).unwrap()
        };
        let thumbprint = ring::digest::digest(&ring::digest::SHA256, certificate.der());
        let header = part(0);
        let claims = part(1);
        assert_eq!((&header["alg"], header["x5c"].as_array().unwrap().len()), (&json!("PS256"), 1));
        assert_eq!(header["x5t#S256"], BASE64_URL_SAFE_NO_PAD.encode(thumbprint));
        assert_eq!(claims["aud"], "https://login.microsoftonline.com/t/oauth2/v2.0/token");
        assert_eq!((&claims["iss"], &claims["sub"], &claims["nbf"]), (&json!("c"), &json!("c"), &claims["iat"]));
    }
    assert_eq!(authorize(own("/key.pem", "")).await.unwrap_err(), "no PEM certificate in /key.pem");
}

#[tokio::test]
async fn tokens_are_kept_until_shortly_before_their_end() {
    let case = Case::new().await;
    let tokens = GoogleTokens::new("", SCOPE, case.clouds(&[]), case.context.clone()).unwrap();
    let mut headers = HeaderMap::new();
    for (after, requested) in [(0, 1), (3400, 1), (100, 2)] {
        case.clock.advance(Duration::from_secs(after));
        tokens.authorize(&mut headers).await.unwrap();
        assert_eq!(case.server.requests().len(), requested);
    }
    tokens.forget().await;
    tokens.authorize(&mut headers).await.unwrap();
    assert_eq!(case.server.requests().len(), 3);
}

#[test]
fn a_host_name_that_starts_like_a_loopback_address_is_not_one() {
    let urls = ["http://127.0.0.2/", "http://[::1]:80/", "http://localhost/", "http://127.example.com/"];
    assert_eq!(urls.map(|url| is_loopback(&url.parse().unwrap())), [true, true, true, false]);
}
