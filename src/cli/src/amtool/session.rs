//! The connection to the Alertmanager that a command uses, and the output settings.

use std::future::Future;
use std::time::Duration;

use anyhow::{anyhow, bail};
use clap::{Arg, ArgAction, ArgMatches};
use pharos_alertmanager::matcher::Grammar;
use pharos_node::build_info::ALERTMANAGER_VERSION;

use super::super::client::{self, credential_args};
use super::super::eprint_line;
use super::api::Api;
use super::show::{Output, Show};
use super::{features, grammar, values};

pub(super) const URL: &str = "alertmanager.url";
const DATE_FORMAT: &str = "date.format";
const TIMEOUT: &str = "timeout";
const VERSION_CHECK: &str = "version-check";
const NO_VERSION_CHECK: &str = "no-version-check";

#[derive(Debug)]
pub(super) struct Session {
    pub api: Api,
    pub show: Show,
    pub grammar: Grammar,
    checks_version: bool,
}

/// Returns the flags that all commands accept.
pub(super) fn flags() -> Vec<Arg> {
    let text = |name, value| Arg::new(name).long(name).value_name(value).global(true);
    let switch = |name| Arg::new(name).long(name).action(ArgAction::SetTrue).global(true);
    let unused = |name| switch(name).hide(true);
    let [token_file, config_file] = credential_args();

    vec![
        // The default may contain a password.
        text(URL, "URL")
            .visible_alias(client::URL)
            .hide_default_value(true)
            .help("URL of the Alertmanager, such as http://localhost:9093"),
        text("output", "FORMAT").short('o').default_value("simple").help("simple, extended or json"),
        text(DATE_FORMAT, "LAYOUT")
            .default_value("2006-01-02 15:04:05 MST")
            .help("Format of times, as a Go layout for the reference time 2006-01-02 15:04:05"),
        text(TIMEOUT, "DURATION").default_value("30s").help("Timeout for the whole command"),
        text("tenant", "ID").help("Tenant whose Alertmanager is meant, if the credentials do not select it"),
        token_file,
        config_file,
        // Enabled unless a configuration file disables it.
        text(VERSION_CHECK, "").hide(true).num_args(0..=1).require_equals(true).default_missing_value("true"),
        switch(NO_VERSION_CHECK).help("Do not warn if the Alertmanager's version differs from that of this amtool"),
        unused("verbose").short('v'),
        features(),
    ]
}

/// Returns the Alertmanager URL, if one was given.
pub(super) fn url(matches: &ArgMatches) -> Option<&str> {
    values::one(matches, URL)
}

impl Session {
    pub(super) fn new(matches: &ArgMatches) -> anyhow::Result<Self> {
        let url = url(matches).ok_or_else(|| anyhow!("required flag --{URL} not provided"))?;
        let output = match values::one(matches, "output").unwrap_or_default() {
            "simple" => Output::Simple,
            "extended" => Output::Extended,
            "json" => Output::Json,
            other => bail!("enum value must be one of simple,extended,json, got '{other}'"),
        };
        let show = Show { output, date_format: values::one(matches, DATE_FORMAT).unwrap_or_default().to_owned() };
        let checks_version = !matches.get_flag(NO_VERSION_CHECK)
            && values::one(matches, VERSION_CHECK).is_none_or(|text| text == "true");
        Ok(Self { api: Api::new(url, matches)?, show, grammar: grammar(matches)?, checks_version })
    }

    /// Warns if the Alertmanager's release differs from the release that this amtool implements. If the status request
    /// fails, the command runs without a warning.
    pub(super) async fn compare_versions(&self) {
        if !self.checks_version {
            return;
        }
        let Ok(status) = self.api.status().await else { return };
        let own = ALERTMANAGER_VERSION;
        let its = status.version_info.version;
        if release(own) != release(&its) {
            eprint_line(format_args!(
                "Warning: amtool version ({own}) and alertmanager version ({its}) are different."
            ));
        }
    }
}

/// Returns the major and minor version, for example `0.34` for `0.34.1`.
fn release(version: &str) -> Vec<&str> {
    version.split('.').take(2).collect()
}

/// Runs `work` to completion, or fails when `--timeout` expires.
pub(super) fn wait_for<T>(matches: &ArgMatches, work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let text = values::one(matches, TIMEOUT).unwrap_or_default();
    let limit: Duration =
        values::span(text)?.to_std().map_err(|_| anyhow!("--{TIMEOUT}={text}: must not be negative"))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        match tokio::time::timeout(limit, work).await {
            Ok(done) => done,
            Err(_) => bail!("the command did not finish within --{TIMEOUT}={text}"),
        }
    })
}
