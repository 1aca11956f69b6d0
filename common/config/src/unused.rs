//! Warnings for settings that are accepted but have no effect in Pharos. Each warning is one sentence that names the
//! key and the consequence. None of these settings causes a file to be rejected.

use std::sync::Arc;

use pharos_model::labels::quote;

use super::alerting::AlertingConfig;
use super::http::{HttpClientConfig, TlsVersion};
use super::remote::RemoteWriteConfig;
use super::scrape::ScrapeConfig;
use super::server::RuntimeConfig;
use super::{Config, IsZero};

/// The maximum number of jobs named in a warning. Further jobs are only counted.
const JOBS_NAMED_MAX: usize = 5;

pub(super) fn warnings(config: &Config, jobs: &[Arc<ScrapeConfig>]) -> Vec<String> {
    let of_file = keys(config).into_iter().filter(|(_, is_used, _)| *is_used);
    let of_file = of_file.map(|(key, _, meaning)| format!("{key} is accepted but has no effect yet: {meaning}"));
    let of_file = of_file.chain(of_jobs(jobs)).chain(of_alertmanagers(&config.alerting));
    of_file.chain(of_remote_write(&config.remote_write)).collect()
}

fn keys(config: &Config) -> Vec<(&'static str, bool, &'static str)> {
    let Config { global, storage, runtime, .. } = config;
    let tsdb = storage.tsdb.clone().unwrap_or_default();
    vec![
        ("section tracing", config.tracing.is_some(), "no traces of queries are sent"),
        ("runtime.gogc", runtime.gogc != RuntimeConfig::default().gogc, "there is no garbage collector to tune"),
        ("global.query_max_series", global.query_max_series > 0, "the flags --query.* limit queries"),
        ("global.query_max_samples_read", global.query_max_samples_read > 0, "--query.max-samples limits queries"),
        ("global.query_max_duration", !global.query_max_duration.is_zero(), "--query.timeout limits queries"),
        ("storage.exemplars.max_exemplars", storage.exemplars.is_some(), "it does not limit exemplars"),
        (
            "storage.tsdb.chunk_encoding.floats",
            !tsdb.chunk_encoding.floats.is_empty(),
            "samples are stored in Pharos' own format",
        ),
    ]
}

fn of_jobs(jobs: &[Arc<ScrapeConfig>]) -> Vec<String> {
    let old_tls = named(jobs, |job| job.http_clients().any(wants_old_tls));
    let old_tls = old_tls.map(|of| format!("TLS10 and TLS11 have no effect: {of} uses TLS 1.2 or 1.3"));
    let server_names = jobs.iter().filter_map(|job| server_name(&job.http, &format!("job {}", quote(&job.job_name))));
    old_tls.into_iter().chain(server_names).collect()
}

fn of_alertmanagers(alerting: &AlertingConfig) -> Vec<String> {
    let mut warnings = Vec::new();
    for (i, config) in alerting.alertmanagers.iter().enumerate() {
        let path = format!("alerting.alertmanagers[{i}]");
        if config.sigv4.is_some() {
            warnings
                .push(format!("{path}.sigv4 is accepted but has no effect yet: alerts are sent without a signature"));
        }
        if config.http_clients().any(wants_old_tls) {
            warnings.push(format!("TLS10 and TLS11 have no effect: {path} uses TLS 1.2 or 1.3"));
        }
        warnings.extend(server_name(&config.http, &path));
    }
    warnings
}

fn of_remote_write(entries: &[RemoteWriteConfig]) -> Vec<String> {
    let of_entry = |(i, entry): (usize, &RemoteWriteConfig)| {
        let path = format!("remote_write[{i}]");
        let certificate = entry.azuread.as_ref().and_then(|azure| azure.certificate.as_ref());
        let has_key_password = certificate.is_some_and(|own| !own.certificate_password.is_empty());
        let keys = [
            ("azuread.certificate.certificate_password", has_key_password, "the key must not be encrypted"),
            (
                "failed_request_logging",
                entry.failed_request_logging,
                "the reason for a failure is logged, but not the request",
            ),
            ("round_robin_dns", entry.round_robin_dns, "connections use the address that the resolver returns"),
        ];

        let of_keys = keys.into_iter().filter(|(_, is_used, _)| *is_used);
        let of_keys =
            of_keys.map(|(key, _, meaning)| format!("{path}.{key} is accepted but has no effect yet: {meaning}"));
        let old_tls =
            wants_old_tls(&entry.http).then(|| format!("TLS10 and TLS11 have no effect: {path} uses TLS 1.2 or 1.3"));
        of_keys.chain(old_tls).chain(server_name(&entry.http, &path)).collect::<Vec<_>>()
    };
    entries.iter().enumerate().flat_map(of_entry).collect()
}

/// Returns a warning if `server_name` is set. A server that selects its certificate by SNI sees a different name than
/// it would from Prometheus.
fn server_name(client: &HttpClientConfig, owner: &str) -> Option<String> {
    let name = &client.tls_config.server_name;
    (!name.is_empty()).then(|| {
        let name = quote(name);
        format!(
            "server_name {name} of {owner} is used to verify certificates; the name sent to the server (SNI) is still that of the URL"
        )
    })
}

fn wants_old_tls(client: &HttpClientConfig) -> bool {
    let versions = [client.tls_config.min_version, client.tls_config.max_version];
    versions.into_iter().flatten().any(|version| version < TlsVersion::Tls12)
}

/// Lists the jobs that match the predicate, as in `job "a", "b"`. Returns `None` if no job matches.
fn named(jobs: &[Arc<ScrapeConfig>], holds: impl Fn(&ScrapeConfig) -> bool) -> Option<String> {
    let names: Vec<String> = jobs.iter().filter(|job| holds(job)).map(|job| quote(&job.job_name)).collect();
    let more = names.len().saturating_sub(JOBS_NAMED_MAX);
    let shown = names.iter().take(JOBS_NAMED_MAX).cloned().collect::<Vec<_>>().join(", ");
    match (names.is_empty(), more) {
        (true, _) => None,
        (false, 0) => Some(format!("job {shown}")),
        (false, more) => Some(format!("job {shown} and {more} more")),
    }
}
