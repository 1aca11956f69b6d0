//! Which proxy a request takes: the configured one, or those that the environment names.

use http::{HeaderMap, HeaderName, HeaderValue, Uri};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use pharos_config::RedactedUrl;
use pharos_config::http::ProxyConfig;
use reqwest::{NoProxy, Proxy, Url};

use super::ClientError;

/// Hosts that Go never asks a proxy for once a list of exceptions is in play.
const ALWAYS_DIRECT: &str = "localhost,127.0.0.0/8,::1";

/// The proxies that the process' environment names.
#[derive(Clone, Debug, Default)]
pub struct EnvironmentProxies {
    pub http: Option<RedactedUrl>,
    pub https: Option<RedactedUrl>,
    /// Hosts, domains and networks without a proxy, with commas between.
    pub no_proxy: String,
}

impl EnvironmentProxies {
    /// Reads `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`, and the same in lower case. A URL that cannot be parsed is left out.
    pub fn from_lookup(lookup: impl Fn(&str) -> Option<String>) -> Self {
        let either = |name: &str| {
            let set = |name: &str| lookup(name).filter(|value| !value.is_empty());
            set(name).or_else(|| set(&name.to_lowercase()))
        };
        let url = |name: &str| {
            let text = either(name)?;
            RedactedUrl::parse(&text).or_else(|_| RedactedUrl::parse(&format!("http://{text}"))).ok()
        };
        // A CGI server puts the request's `Proxy` header into HTTP_PROXY.
        let http = if lookup("REQUEST_METHOD").is_some() { None } else { url("HTTP_PROXY") };
        Self { http, https: url("HTTPS_PROXY"), no_proxy: either("NO_PROXY").unwrap_or_default() }
    }
}

/// A proxy and which requests take it.
pub(super) struct Rule<'c> {
    url: &'c RedactedUrl,
    schemes: Schemes,
    /// Hosts that are reached without it, with commas between.
    direct: String,
}

#[derive(Clone, Copy)]
enum Schemes {
    All,
    Http,
    Https,
}

/// The proxies of a client, none when requests go straight.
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

    /// For a proxy that is no SOCKS5 one: it has to speak HTTP.
    pub(super) fn proxy(&self, config: &ProxyConfig) -> Result<Proxy, ClientError> {
        let scheme = self.url.expose().scheme();
        // The library would speak HTTP to it, or go past it.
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

    /// Where a SOCKS5 proxy is, and who we are there.
    pub(super) fn socks_server(&self) -> Option<Intercept> {
        // Without the exceptions, which may be for all hosts.
        Matcher::builder().all(self.url.expose().as_str()).build().intercept(&Uri::from_static("http://any/"))
    }

    /// Which requests take a SOCKS5 proxy.
    pub(super) fn matcher(&self) -> Matcher {
        let (builder, url) = (Matcher::builder().no(&self.direct), self.url.expose().as_str());
        match self.schemes {
            Schemes::All => builder.all(url),
            Schemes::Http => builder.http(url),
            Schemes::Https => builder.https(url),
        }
        .build()
    }
}

fn connect_headers(config: &ProxyConfig) -> Result<HeaderMap, ClientError> {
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
