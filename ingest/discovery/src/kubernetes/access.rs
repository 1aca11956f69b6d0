//! Resolves the API server's address and the credentials, from the pod's service account, `api_server`, or a
//! kubeconfig.

mod kubeconfig;

use std::io;
use std::path::{Path, PathBuf};

use pharos_config::discovery::KubernetesSdConfig;
use pharos_config::http::{Authorization, ProxyConfig, TlsConfig};
use pharos_config::{HttpClientConfig, ParseError};
use pharos_fs::{ConfigFiles, read_text};
use pharos_model::redact;
use reqwest::Url;

use super::exec::ExecConfig;
use kubeconfig::ClusterClient;

/// The in-cluster configuration of a pod: the API server's address and the directory that holds the service account
/// token.
#[derive(Clone, Debug, Default)]
pub struct ServiceAccount {
    pub api_host: String,
    pub api_port: String,
    pub folder: PathBuf,
}

impl ServiceAccount {
    /// Reads the in-cluster configuration of this process from its environment variables.
    pub fn from_lookup(lookup: impl Fn(&str) -> Option<String>) -> Self {
        let variable = |name: &str| lookup(name).unwrap_or_default();
        Self {
            api_host: variable("KUBERNETES_SERVICE_HOST"),
            api_port: variable("KUBERNETES_SERVICE_PORT"),
            folder: "/var/run/secrets/kubernetes.io/serviceaccount".into(),
        }
    }

    fn file(&self, name: &str) -> String {
        self.folder.join(name).to_string_lossy().into_owned()
    }
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum AccessError {
    #[error(
        "unable to load in-cluster configuration, KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT must be defined: outside of a \
         pod, set api_server or kubeconfig_file to select the cluster"
    )]
    NotInPod,
    #[error("could not determine the pod's namespace: {path}: {source}")]
    Namespace { path: String, source: io::Error },
    #[error("invalid API server {0:?}")]
    Server(String),
    #[error("kubeconfig {path}: {source}")]
    Unreadable { path: String, source: io::Error },
    #[error("kubeconfig {path}: {source}")]
    Text { path: String, source: ParseError },
    #[error("kubeconfig {path}: {problem}")]
    Kubeconfig { path: String, problem: String },
}

/// An API server and the HTTP client settings for it.
#[derive(Debug)]
pub(super) struct Access {
    pub(super) server: Url,
    pub(super) http: HttpClientConfig,
    pub(super) exec: Option<ExecConfig>,
    /// The pod's namespace, if the configuration sets `own_namespace`.
    pub(super) own_namespace: Option<String>,
}

impl Access {
    pub(super) fn new(
        config: &KubernetesSdConfig,
        account: &ServiceAccount,
        fs: &dyn ConfigFiles,
    ) -> Result<Self, AccessError> {
        if !config.kubeconfig_file.is_empty() {
            let ClusterClient { server, http, exec } = kubeconfig::read(Path::new(&config.kubeconfig_file), fs)?;
            return Ok(Self { server: server_url(&server, &http)?, http, exec, own_namespace: None });
        }
        match &config.api_server {
            Some(server) => {
                let server = server_url(server.expose(), &HttpClientConfig::default())?;
                Ok(Self { server, http: config.http.clone(), exec: None, own_namespace: None })
            }
            None => Self::of_pod(account, config.namespaces.own_namespace, fs),
        }
    }

    fn of_pod(account: &ServiceAccount, wants_namespace: bool, fs: &dyn ConfigFiles) -> Result<Self, AccessError> {
        let ServiceAccount { api_host: host, api_port: port, .. } = account;
        if host.is_empty() || port.is_empty() {
            return Err(AccessError::NotInPod);
        }

        let server =
            if host.contains(':') { format!("https://[{host}]:{port}") } else { format!("https://{host}:{port}") };
        let http = HttpClientConfig {
            // The file is reread for each request: a token is valid for about an hour and is rotated before it expires.
            authorization: Some(Authorization {
                auth_type: "Bearer".into(),
                credentials_file: account.file("token"),
                ..Authorization::default()
            }),
            tls_config: TlsConfig { ca_file: account.file("ca.crt"), ..TlsConfig::default() },
            proxy: ProxyConfig { proxy_from_environment: true, ..ProxyConfig::default() },
            ..HttpClientConfig::default()
        };

        let own_namespace = wants_namespace.then(|| {
            let path = account.file("namespace");
            let read = read_text(fs, Path::new(&path)).and_then(|text| match text.trim() {
                "" => Err(io::Error::new(io::ErrorKind::InvalidData, "the file is empty")),
                name => Ok(name.to_owned()),
            });
            read.map_err(|source| AccessError::Namespace { path, source })
        });

        let server = server_url(&server, &http)?;
        Ok(Self { server, http, exec: None, own_namespace: own_namespace.transpose()? })
    }
}

/// Parses a server URL. Without a scheme, `https` is used if TLS is configured and `http` otherwise.
fn server_url(text: &str, http: &HttpClientConfig) -> Result<Url, AccessError> {
    let scheme = if http.tls_config == TlsConfig::default() { "http" } else { "https" };
    let full = if text.contains("://") { text.to_owned() } else { format!("{scheme}://{text}") };
    let url = Url::parse(&full).ok().filter(|url| url.has_host() && matches!(url.scheme(), "http" | "https"));
    url.ok_or_else(|| AccessError::Server(redact::url(&full)))
}

#[cfg(test)]
mod tests {
    use pharos_config::load::parse;
    use pharos_fs::InMemory;

    use super::*;

    fn access(config: &str, host: &str) -> Result<Access, String> {
        let fs = InMemory::new([("/sa/namespace", "monitoring\n")]);
        let account = ServiceAccount { api_host: host.into(), api_port: "443".into(), folder: "/sa".into() };
        let config = parse(config).unwrap().unwrap();
        Access::new(&config, &account, &fs).map_err(|error| error.to_string())
    }

    #[test]
    fn a_pod_accesses_its_own_cluster_with_its_service_account() {
        let own = access("{role: pod, namespaces: {own_namespace: true}}", "fd00::1").unwrap();
        assert_eq!((own.server.as_str(), own.own_namespace.as_deref()), ("https://[fd00::1]/", Some("monitoring")));
        assert_eq!(own.http.authorization.unwrap().credentials_file, "/sa/token");
        assert_eq!(own.http.tls_config.ca_file, "/sa/ca.crt");
        let error = access("{role: pod}", "").unwrap_err();
        assert!(error.contains("api_server or kubeconfig_file"), "{error}");
    }

    #[test]
    fn the_server_may_be_named_with_a_path_or_without_a_scheme() {
        let server =
            |text: &str| access(&format!("{{role: pod, api_server: '{text}'}}"), "").map(|a| a.server.to_string());
        assert_eq!(server("https://r/k8s/clusters/c-1").as_deref(), Ok("https://r/k8s/clusters/c-1"));
        assert_eq!(server("localhost:8001").as_deref(), Ok("http://localhost:8001/"));
        assert_eq!(server("unix:///x"), Err("invalid API server \"unix:///x\"".to_owned()));
        assert_eq!(server("htps://u:secret@x"), Err("invalid API server \"htps://u:xxxxx@x\"".to_owned()));
    }
}
