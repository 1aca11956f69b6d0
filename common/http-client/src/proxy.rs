//! Selects the proxy for a request: the configured one, or one from the environment.

use http::{HeaderMap, HeaderName, HeaderValue, Uri};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use pharos_config::RedactedUrl;
use pharos_config::http::ProxyConfig;
use reqwest::{NoProxy, Proxy, Url};

use super::ClientError;

/// The hosts that Go never proxies when a list of exceptions applies.
const ALWAYS_DIRECT: &str = "localhost,127.0.0.0/8,::1";

/// The proxy settings from the process environment.
#[derive(Clone, Debug, Default)]
pub struct EnvironmentProxies {
    pub http: Option<RedactedUrl>,
    pub https: Option<RedactedUrl>,
    /// A comma-separated list of hosts, domains and networks that bypass the proxies.
    pub no_proxy: String,
}

impl EnvironmentProxies {
    /// Reads `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`, or their lowercase forms. A URL that cannot be parsed is
    /// ignored.
    pub fn from_lookup(lookup: impl Fn(&str) -> Option<String>) -> Self {
        let either = |name: &str| {
            let set = |name: &str| lookup(name).filter(|value| !value.is_empty());
            set(name).or_else(|| set(&name.to_lowercase()))
        };
        let url = |name: &str| {
            let text = either(name)?;
            RedactedUrl::parse(&text).or_else(|_| RedactedUrl::parse(&format!("http://{text}"))).ok()
        };
        // Ignore HTTP_PROXY under CGI, where the server fills it from the request's `Proxy` header.
        let http = if lookup("REQUEST_METHOD").is_some() { None } else { url("HTTP_PROXY") };
        Self { http, https: url("HTTPS_PROXY"), no_proxy: either("NO_PROXY").unwrap_or_default() }
    }
}

/// A proxy and the requests that use it.
pub(super) struct Rule<'c> {
    pub(super) url: &'c RedactedUrl,
    schemes: Schemes,
    /// A comma-separated list of hosts that bypass the proxy.
    direct: String,
}

#[derive(Clone, Copy)]
enum Schemes {
    All,
    Http,
    Https,
}

/// Returns the proxy rules of a client. The list is empty if requests use no proxy.
pub(super) fn rules<'c>(config: &'c ProxyConfig, environment: &'c EnvironmentProxies) -> Vec<Rule<'c>> {
    let direct = |list: &str| format!("{ALWAYS_DIRECT},{list}");
    if let Some(url) = config.url() {
        let direct = if config.no_proxy.is_empty() { String::new() } else { direct(&config.no_proxy) };
        return vec![Rule { url, schemes: Schemes::All, direct }];
    }
    if !config.proxy_from_environment {
        return Vec::new();
    }
    let of = [(&environment.http, Schemes::Http), (&environment.https, Schemes::Https)];
    let rules = of.into_iter().filter_map(|(url, schemes)| {
        let url = url.as_ref()?;
        Some(Rule { url, schemes, direct: direct(&environment.no_proxy) })
    });
    rules.collect()
}

impl Rule<'_> {
    pub(super) fn is_socks5(&self) -> bool {
        matches!(self.url.expose().scheme(), "socks5" | "socks5h")
    }

    /// Returns the reqwest proxy for a rule that is not SOCKS5. The proxy must speak HTTP.
    pub(super) fn proxy(&self, config: &ProxyConfig) -> Result<Proxy, ClientError> {
        let scheme = self.url.expose().scheme();
        // reqwest would speak HTTP to such a proxy, or bypass it.
        if scheme.starts_with("socks") {
            return Err(ClientError::Socks(scheme.to_owned()));
        }
        let make: fn(Url) -> reqwest::Result<Proxy> = match self.schemes {
            Schemes::All => Proxy::all,
            Schemes::Http => Proxy::http,
            Schemes::Https => Proxy::https,
        };
        let proxy = make(self.url.expose().clone()).map_err(|_| ClientError::Proxy("the URL cannot be used"))?;
        Ok(proxy.no_proxy(NoProxy::from_string(&self.direct)).headers(connect_headers(config)?))
    }

    /// Returns the address of the proxy and the credentials for it.
    pub(super) fn server(&self) -> Option<Intercept> {
        // Omit the exceptions, because they may cover all hosts.
        Matcher::builder().all(self.url.expose().as_str()).build_lossy().intercept(&Uri::from_static("http://any/"))
    }

    /// Returns the matcher for the requests that use the proxy.
    pub(super) fn matcher(&self) -> Matcher {
        let builder = Matcher::builder().no(&self.direct);
        let url = self.url.expose().as_str();
        match self.schemes {
            Schemes::All => builder.all(url),
            Schemes::Http => builder.http(url),
            Schemes::Https => builder.https(url),
        }
        .build_lossy()
    }
}

pub(super) fn connect_headers(config: &ProxyConfig) -> Result<HeaderMap, ClientError> {
    let mut headers = HeaderMap::new();
    for (name, values) in &config.proxy_connect_header {
        let header_name = HeaderName::try_from(name).map_err(|_| ClientError::Header(name.clone()))?;
        for value in values {
            let mut value = HeaderValue::from_str(value.expose()).map_err(|_| ClientError::Header(name.clone()))?;
            value.set_sensitive(true);
            headers.append(header_name.clone(), value);
        }
    }
    Ok(headers)
}
