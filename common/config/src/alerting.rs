//! The `alerting` section, which sets how alerts are relabelled and which Alertmanagers receive them. This module only
//! parses and validates it.

use std::path::Path;

use super::block::{Validate, block};
use super::discovery::DiscoveryConfigs;
use super::error::Invalid;
use super::http::HttpClientConfig;
use super::name_validation::NameValidation;
use super::remote_auth::SigV4Config;
use super::scalar::{PromDuration, names};
use crate::relabel::RelabelConfig;

block! {
    /// The `alerting` section.
    pub struct AlertingConfig {
        keys {
            alert_relabel_configs: Vec<RelabelConfig>,
            alertmanagers: Vec<AlertmanagerConfig>,
        }
    }
}

block! {
    /// One set of Alertmanagers.
    pub struct AlertmanagerConfig {
        keys {}
        inline { http: HttpClientConfig, }
        keys {
            sigv4: Option<SigV4Config>,
            /// Default `http`.
            scheme: String = "http".into(),
            path_prefix: String,
            /// Default 10 s.
            timeout: PromDuration = PromDuration::from_secs(10),
            /// Default v2, which is the only supported version.
            api_version [always]: AlertmanagerApi = AlertmanagerApi::V2,
            relabel_configs: Vec<RelabelConfig>,
            alert_relabel_configs: Vec<RelabelConfig>,
        }
        inline { discovery: DiscoveryConfigs, }
    }
}

names! {
    /// Versions of the Alertmanager API.
    pub enum AlertmanagerApi { V2 = "v2", }
    bad = |text: &str| format!("expected Alertmanager api version to be one of [v2] but got {text}");
}

impl Validate for AlertingConfig {}

impl Validate for AlertmanagerConfig {
    fn check(&mut self) -> Result<(), Invalid> {
        self.http.check()?;
        let auth = self.http.basic_auth.is_some() || self.http.authorization.is_some() || self.http.oauth2.is_some();
        if auth && self.sigv4.is_some() {
            return Err(Invalid::new("at most one of basic_auth, authorization, oauth2, & sigv4 must be configured"));
        }
        if self.relabel_configs.is_empty() {
            self.discovery.check_static_addresses()?;
        }
        Ok(())
    }
}

impl AlertmanagerConfig {
    /// Returns the configurations of the HTTP clients that send alerts and discover Alertmanagers.
    pub fn http_clients(&self) -> impl Iterator<Item = &HttpClientConfig> {
        std::iter::once(&self.http).chain(self.discovery.http_sd_configs.iter().map(|sd| &sd.http))
    }
}

impl AlertingConfig {
    /// Runs the checks that depend on the name validation scheme.
    pub fn validate(&self, validation: NameValidation) -> Result<(), Invalid> {
        let of_managers =
            self.alertmanagers.iter().flat_map(|am| am.relabel_configs.iter().chain(&am.alert_relabel_configs));
        self.alert_relabel_configs.iter().chain(of_managers).try_for_each(|rule| rule.validate(validation))
    }

    pub fn set_directory(&mut self, dir: &Path) {
        for manager in &mut self.alertmanagers {
            manager.http.set_directory(dir);
            manager.discovery.set_directory(dir);
        }
    }
}
