//! Discovery sections for service registries.

use std::collections::BTreeMap;
use std::path::Path;

use super::{check_interval, checks_with_http};
use crate::block::{Validate, block};
use crate::error::{Invalid, refuse};
use crate::http::{BasicAuth, HttpClientConfig};
use crate::scalar::{self, PromDuration, Secret};

block! {
    /// Discovery of Consul services.
    pub struct ConsulSdConfig {
        keys {
            server: String = "localhost:8500".into(),
            path_prefix: String,
            token: Secret,
            datacenter: String,
            namespace: String,
            partition: String,
            tag_separator: String = ",".into(),
            scheme: String = "http".into(),
            username: String,
            password: Secret,
            allow_stale [always]: bool = true,
            refresh_interval: PromDuration = PromDuration::from_secs(30),
            services: Vec<String>,
            tags: Vec<String>,
            node_meta: BTreeMap<String, String>,
            filter: String,
            health_filter: String,
        }
        inline { http: HttpClientConfig, }
    }
}

block! {
    /// Discovery of Eureka applications.
    pub struct EurekaSdConfig {
        keys { server: String, }
        inline { http: HttpClientConfig, }
        keys { refresh_interval: PromDuration = PromDuration::from_secs(30), }
    }
}

block! {
    /// Discovery of Kuma data planes.
    pub struct KumaSdConfig {
        keys {}
        inline { http: HttpClientConfig, }
        keys {
            refresh_interval: PromDuration = PromDuration::from_secs(15),
            fetch_timeout: PromDuration = PromDuration::from_secs(120),
            server: String,
            client_id: String,
        }
    }
}

block! {
    /// Discovery of Marathon applications.
    pub struct MarathonSdConfig {
        keys {
            servers: Vec<String>,
            refresh_interval: PromDuration = PromDuration::from_secs(30),
            auth_token: Secret,
            auth_token_file: String,
        }
        inline { http: HttpClientConfig, }
    }
}

block! {
    /// Discovery of Nomad services.
    pub struct NomadSdConfig {
        keys { allow_stale [always]: bool = true, }
        inline { http: HttpClientConfig, }
        keys {
            namespace [always]: String = "default".into(),
            refresh_interval [always]: PromDuration = PromDuration::from_secs(60),
            region [always]: String = "global".into(),
            server [always]: String = "http://localhost:4646".into(),
            tag_separator: String = ",".into(),
        }
    }
}

block! {
    /// Discovery of PuppetDB resources.
    pub struct PuppetDbSdConfig {
        keys {}
        inline { http: HttpClientConfig, }
        keys {
            refresh_interval: PromDuration = PromDuration::from_secs(60),
            url [always]: String,
            query [always]: String,
            include_parameters [always]: bool,
            port [always]: i64 = 80,
        }
    }
}

block! {
    /// Discovery of Uyuni systems.
    pub struct UyuniSdConfig {
        keys {
            server [always]: String,
            username [always]: String,
            password [always]: Secret,
        }
        inline { http: HttpClientConfig, }
        keys {
            entitlement: String = "monitoring_entitled".into(),
            separator: String = ",".into(),
            refresh_interval: PromDuration = PromDuration::from_secs(60),
        }
    }
}

/// Returns whether Go's URL parser would find a scheme and a host in the string.
fn has_scheme_and_host(url: &str) -> bool {
    url.split_once("://")
        .is_some_and(|(scheme, rest)| !scheme.is_empty() && !rest.starts_with(['/', '?', '#']) && !rest.is_empty())
}

fn check_url(url: &str) -> Result<(), Invalid> {
    scalar::check_url(url).map_err(|problem| Invalid::new(format!("parse URL: {problem}")))
}

checks_with_http! {
    ConsulSdConfig |sd| {
        refuse(sd.server.trim().is_empty(), "consul SD configuration requires a server address")?;
        if !sd.username.is_empty() || !sd.password.is_empty() {
            let text = "at most one of consul SD configuration username and password and basic auth can be configured";
            refuse(sd.http.basic_auth.is_some(), text)?;
            let username = sd.username.clone();
            let password = sd.password.clone();
            sd.http.basic_auth = Some(BasicAuth { username, password, ..BasicAuth::default() });
        }
        let text = "at most one of consul SD token, authorization, or oauth2 can be configured";
        refuse(!sd.token.is_empty() && (sd.http.authorization.is_some() || sd.http.oauth2.is_some()), text)?;
        check_interval(sd.refresh_interval)?;
    }
    EurekaSdConfig |sd| {
        refuse(sd.server.is_empty(), "eureka_sd: empty or null eureka server")?;
        check_url(&sd.server)?;
        refuse(!has_scheme_and_host(&sd.server), "eureka_sd: invalid eureka server URL")?;
        check_interval(sd.refresh_interval)?;
    }
    KumaSdConfig |sd| {
        refuse(sd.server.is_empty(), "kuma SD server must not be empty: ")?;
        check_url(&sd.server)?;
        let text = format!("kuma SD server must not be empty and have a scheme: {}", sd.server);
        refuse(!has_scheme_and_host(&sd.server), text)?;
        check_interval(sd.refresh_interval)?;
    }
    NomadSdConfig |sd| {
        refuse(sd.server.trim().is_empty(), "nomad SD configuration requires a server address")?;
        check_interval(sd.refresh_interval)?;
    }
    PuppetDbSdConfig |sd| {
        refuse(sd.url.is_empty(), "URL is missing")?;
        check_url(&sd.url)?;
        let is_http = sd.url.starts_with("http:") || sd.url.starts_with("https:");
        refuse(!is_http, "URL scheme must be 'http' or 'https'")?;
        refuse(!has_scheme_and_host(&sd.url), "host is missing in URL")?;
        refuse(sd.query.is_empty(), "query missing")?;
        check_interval(sd.refresh_interval)?;
    }
    UyuniSdConfig |sd| {
        refuse(sd.server.is_empty(), "Uyuni SD configuration requires server host")?;
        check_url(&sd.server)?;
        refuse(sd.username.is_empty(), "Uyuni SD configuration requires a username")?;
        refuse(sd.password.is_empty(), "Uyuni SD configuration requires a password")?;
        check_interval(sd.refresh_interval)?;
    }
    MarathonSdConfig [auth_token_file] |sd| {
        refuse(sd.servers.is_empty(), "marathon_sd: must contain at least one Marathon server")?;
        let token = !sd.auth_token.is_empty();
        let file = !sd.auth_token_file.is_empty();
        refuse(token && file, "marathon_sd: at most one of auth_token & auth_token_file must be configured")?;
        if token || file {
            let text = "marathon_sd: at most one of basic_auth, auth_token & auth_token_file must be configured";
            refuse(sd.http.basic_auth.is_some(), text)?;
            let bearer = !sd.http.bearer_token.is_empty() || !sd.http.bearer_token_file.is_empty();
            let text = "marathon_sd: at most one of bearer_token, bearer_token_file, auth_token & auth_token_file must be configured";
            refuse(bearer, text)?;
            let text = "marathon_sd: at most one of auth_token, auth_token_file & authorization must be configured";
            refuse(sd.http.authorization.is_some(), text)?;
        }
        check_interval(sd.refresh_interval)?;
    }
}

/// Defines the sections for the two service formats that are stored in ZooKeeper.
macro_rules! zookeeper {
    ($( $(#[$meta:meta])* $name:ident $format:literal )*) => {
        $(
            block! {
                $(#[$meta])*
                pub struct $name {
                    keys {
                        servers [always]: Vec<String>,
                        paths [always]: Vec<String>,
                        timeout: PromDuration = PromDuration::from_secs(10),
                    }
                }
            }

            impl Validate for $name {
                fn check(&mut self) -> Result<(), Invalid> {
                    let text = concat!($format, " SD config must contain at least one Zookeeper server");
                    refuse(self.servers.is_empty(), text)?;
                    refuse(self.paths.is_empty(), concat!($format, " SD config must contain at least one path"))?;
                    let relative = self.paths.iter().find(|path| !path.starts_with('/'));
                    relative.map_or(Ok(()), |path| {
                        Err(Invalid::new(format!(concat!($format, " SD config paths must begin with '/': {}"), path)))
                    })
                }
            }
        )*
    };
}

zookeeper! {
    /// Discovery of Finagle serversets.
    ServersetSdConfig "serverset"
    /// Discovery of services registered by Airbnb's Nerve.
    NerveSdConfig "nerve"
}
