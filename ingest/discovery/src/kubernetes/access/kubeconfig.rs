//! Reads the cluster and user of the current context from a kubeconfig file, as used by `kubectl`.

use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use pharos_config::http::{Authorization, BasicAuth, ProxyConfig, ProxyUrl, TlsConfig};
use pharos_config::load::parse;
use pharos_config::{HttpClientConfig, RedactedUrl, Secret};
use pharos_fs::{ConfigFiles, read_text};
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::super::exec::ExecConfig;
use super::AccessError;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct Kubeconfig {
    current_context: String,
    contexts: Vec<Named>,
    clusters: Vec<Named>,
    users: Vec<Named>,
}

/// An entry of the `contexts`, `clusters` or `users` list.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Named {
    name: String,
    context: Context,
    cluster: Cluster,
    user: User,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Context {
    cluster: String,
    user: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct Cluster {
    server: String,
    certificate_authority: String,
    certificate_authority_data: String,
    insecure_skip_tls_verify: bool,
    tls_server_name: String,
    proxy_url: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct User {
    token: String,
    #[serde(rename = "tokenFile")]
    token_file: String,
    client_certificate: String,
    client_certificate_data: String,
    client_key: String,
    client_key_data: String,
    username: String,
    password: String,
    exec: Option<ExecConfig>,
    auth_provider: Option<IgnoredAny>,
    #[serde(rename = "as")]
    impersonated: Option<IgnoredAny>,
}

/// The API server that a kubeconfig selects, and the client settings for it.
#[derive(Debug)]
pub(super) struct ClusterClient {
    pub server: String,
    pub http: HttpClientConfig,
    pub exec: Option<ExecConfig>,
}

pub(super) fn read(path: &Path, fs: &dyn ConfigFiles) -> Result<ClusterClient, AccessError> {
    let shown = || path.display().to_string();
    let text = read_text(fs, path).map_err(|source| AccessError::Unreadable { path: shown(), source })?;
    let file: Option<Kubeconfig> = parse(&text).map_err(|source| AccessError::Text { path: shown(), source })?;
    let client = file.unwrap_or_default().client(path.parent().unwrap_or(Path::new("")));
    client.map_err(|problem| AccessError::Kubeconfig { path: shown(), problem })
}

impl Kubeconfig {
    fn client(&self, folder: &Path) -> Result<ClusterClient, String> {
        let find = |list: &'static str, entries: &'_ [Named], name: &str| {
            let found = entries.iter().position(|entry| entry.name == name);
            found.ok_or_else(|| format!("{list} has no entry {name:?}"))
        };

        if self.current_context.is_empty() {
            return Err("current-context is not set".to_owned());
        }
        let context = &self.contexts[find("contexts", &self.contexts, &self.current_context)?].context;
        let cluster = &self.clusters[find("clusters", &self.clusters, &context.cluster)?].cluster;
        let nobody = User::default();
        let user = match context.user.as_str() {
            "" => &nobody,
            name => &self.users[find("users", &self.users, name)?].user,
        };
        if cluster.server.is_empty() {
            return Err(format!("cluster {:?} has no server", context.cluster));
        }

        let http = HttpClientConfig {
            basic_auth: user.basic_auth(),
            authorization: user.authorization(folder),
            tls_config: tls(cluster, user, folder)?,
            proxy: proxy(&cluster.proxy_url)?,
            ..HttpClientConfig::default()
        };
        user.check()?;

        // As in kubectl, the exec plugin is used only if the user has no other credentials.
        let has_certificate = !http.tls_config.cert.is_empty() || !http.tls_config.cert_file.is_empty();
        let has_credentials = has_certificate || http.authorization.is_some() || http.basic_auth.is_some();
        let exec = user.exec.clone().filter(|_| !has_credentials).map(|exec| exec.in_folder(folder));
        Ok(ClusterClient { server: cluster.server.clone(), http, exec })
    }
}

impl User {
    /// Rejects the unsupported settings, because ignoring them would send requests under a different identity.
    fn check(&self) -> Result<(), String> {
        let odd = [("auth-provider", self.auth_provider.is_some()), ("as", self.impersonated.is_some())];
        match odd.into_iter().find(|(_, is_used)| *is_used) {
            Some((key, _)) => Err(format!(
                "the user's key {key:?} is not supported: use a token, a client certificate, exec, or the token of a service account"
            )),
            None => Ok(()),
        }
    }

    fn authorization(&self, folder: &Path) -> Option<Authorization> {
        let file = resolve_path(folder, &self.token_file);
        let has_token = !file.is_empty() || !self.token.is_empty();
        // If both are set, the token file takes precedence, because it is rotated.
        let credentials = if file.is_empty() { Secret::new(self.token.clone()) } else { Secret::default() };
        let auth_type = "Bearer".to_owned();
        has_token.then(|| Authorization { auth_type, credentials, credentials_file: file, ..Authorization::default() })
    }

    fn basic_auth(&self) -> Option<BasicAuth> {
        let is_used = !self.username.is_empty() && self.token.is_empty() && self.token_file.is_empty();
        let username = self.username.clone();
        let password = Secret::new(self.password.clone());
        is_used.then(|| BasicAuth { username, password, ..BasicAuth::default() })
    }
}

/// Builds the TLS settings. Inline data takes precedence over referenced files.
fn tls(cluster: &Cluster, user: &User, folder: &Path) -> Result<TlsConfig, String> {
    let pem = |key: &str, data: &str| {
        let bytes = BASE64_STANDARD.decode(data.trim()).ok().and_then(|bytes| String::from_utf8(bytes).ok());
        bytes.ok_or_else(|| format!("{key} is not PEM in base64"))
    };
    let file = |data: &str, file: &str| if data.is_empty() { resolve_path(folder, file) } else { String::new() };
    Ok(TlsConfig {
        ca: pem("certificate-authority-data", &cluster.certificate_authority_data)?,
        ca_file: file(&cluster.certificate_authority_data, &cluster.certificate_authority),
        cert: pem("client-certificate-data", &user.client_certificate_data)?,
        cert_file: file(&user.client_certificate_data, &user.client_certificate),
        key: Secret::new(pem("client-key-data", &user.client_key_data)?),
        key_file: file(&user.client_key_data, &user.client_key),
        server_name: cluster.tls_server_name.clone(),
        insecure_skip_verify: cluster.insecure_skip_tls_verify,
        ..TlsConfig::default()
    })
}

fn proxy(url: &str) -> Result<ProxyConfig, String> {
    if url.is_empty() {
        return Ok(ProxyConfig { proxy_from_environment: true, ..ProxyConfig::default() });
    }
    let url = RedactedUrl::parse(url).map_err(|problem| format!("proxy-url: {problem}"))?;
    Ok(ProxyConfig { proxy_url: Some(ProxyUrl::Url(url)), ..ProxyConfig::default() })
}

/// Resolves a path relative to the kubeconfig's directory.
fn resolve_path(folder: &Path, path: &str) -> String {
    if path.is_empty() { String::new() } else { folder.join(path).to_string_lossy().into_owned() }
}

#[cfg(test)]
mod tests {
    use pharos_fs::InMemory;

    use super::*;

    fn client(user: &str) -> Result<ClusterClient, String> {
        let text = format!(
            "apiVersion: v1\nkind: Config\npreferences: {{}}\ncurrent-context: b\ncontexts:\n- {{name: a, context: {{cluster: x, user: x}}}}\n\
             - {{name: b, context: {{cluster: c, user: u, namespace: n}}}}\nclusters:\n- name: c\n  cluster: {{server: 'https://k:6443', \
             certificate-authority: ca.pem, tls-server-name: k.local}}\nusers:\n- name: u\n  user: {user}\n"
        );
        let fs = InMemory::new([("/home/config", text)]);
        read(Path::new("/home/config"), &fs).map_err(|error| error.to_string())
    }

    #[test]
    fn the_current_context_selects_the_server_and_the_credentials() {
        let ClusterClient { server, http, .. } = client("{tokenFile: secrets/token, token: old}").unwrap();
        assert_eq!((server.as_str(), http.tls_config.ca_file.as_str()), ("https://k:6443", "/home/ca.pem"));
        assert_eq!(http.tls_config.server_name, "k.local");
        let authorization = http.authorization.unwrap();
        assert_eq!(
            (authorization.credentials_file.as_str(), authorization.credentials.expose()),
            ("/home/secrets/token", "")
        );
        let ClusterClient { http, .. } = client("{client-certificate-data: Q0VSVA==, client-key: /k.pem}").unwrap();
        assert_eq!((http.tls_config.cert.as_str(), http.tls_config.key_file.as_str()), ("CERT", "/k.pem"));
        assert_eq!(client("{username: u, password: p}").unwrap().http.basic_auth.unwrap().password.expose(), "p");
    }

    #[test]
    fn users_that_are_not_supported_are_refused_clearly() {
        let error = client("{auth-provider: {name: oidc}}").unwrap_err();
        assert!(
            error.starts_with("kubeconfig /home/config: the user's key \"auth-provider\" is not supported: "),
            "{error}"
        );
        let error = client("{client-key-data: '?'}").unwrap_err();
        assert_eq!(error, "kubeconfig /home/config: client-key-data is not PEM in base64");
    }
}
