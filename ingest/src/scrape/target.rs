//! Builds scrape targets, with their labels and URL, from discovered groups according to a job's configuration.
//!
//! Invariant: every address that relabelling keeps becomes a target. One that cannot be scraped carries its error, so
//! that it has an `up` of 0 instead of vanishing.

mod endpoint;

use std::path::PathBuf;
use std::time::Duration;

use pharos_config::credentials::address_without_password;
use pharos_config::discovery::ADDRESS_LABEL;
use pharos_config::error::Invalid;
use pharos_config::relabel;
use pharos_config::{ScrapeConfig, TargetGroup};
use pharos_model::labels::quote;
use pharos_model::partition::TargetKey;
use pharos_model::{LabelSet, TenantId, TimestampMs, duration, tenant};
use reqwest::Url;

pub use endpoint::Endpoint;

use crate::exposition::HistogramConversion;

pub const SCHEME_LABEL: &str = "__scheme__";
pub const METRICS_PATH_LABEL: &str = "__metrics_path__";
pub const SCRAPE_INTERVAL_LABEL: &str = "__scrape_interval__";
pub const SCRAPE_TIMEOUT_LABEL: &str = "__scrape_timeout__";
/// The label that holds the path of a Unix domain socket to connect to instead of the address.
pub const UNIX_SOCKET_LABEL: &str = "__unix_socket__";
/// The labels that control how histograms are scraped. They correspond to the configuration keys of the same names.
pub const NATIVE_HISTOGRAMS_LABEL: &str = "__scrape_native_histograms__";
pub const CLASSIC_HISTOGRAMS_LABEL: &str = "__always_scrape_classic_histograms__";
pub const CLASSIC_TO_NHCB_LABEL: &str = "__convert_classic_histograms_to_nhcb__";
/// The label that selects the tenant of a target.
pub const TENANT_LABEL: &str = "__tenant_id__";
/// The jobs whose last relabelling step sets this label to the same value share a memory budget for their targets.
pub const BUDGET_LABEL: &str = "__target_budget__";
pub const PARAM_LABEL_PREFIX: &str = "__param_";
pub const JOB_LABEL: &str = "job";
pub const INSTANCE_LABEL: &str = "instance";
const META_LABEL_PREFIX: &str = "__meta_";
const RESERVED_LABEL_PREFIX: &str = "__";

/// One endpoint and the labels that its series get.
#[derive(Clone, Debug, PartialEq)]
pub struct Target {
    pub tenant: TenantId,
    /// The discovered labels with the job's defaults, before relabelling.
    pub discovered: LabelSet,
    /// The labels that are added to the target's series.
    pub labels: LabelSet,
    /// Where to send requests, or the reason why the target cannot be scraped.
    pub endpoint: Result<Endpoint, Invalid>,
    /// The URL as shown to users, with the port exactly as it was given.
    pub url_text: String,
    /// The interval and timeout as written in the labels, for the targets page.
    pub interval_text: String,
    pub timeout_text: String,
    pub interval: Duration,
    pub timeout: Duration,
    pub histograms: HistogramConversion,
    pub socket: Option<PathBuf>,
    /// Whether only this node can discover the target, and therefore always scrapes it.
    pub is_local: bool,
}

/// The result of relabelling a discovered address.
#[derive(Clone, Debug, PartialEq)]
pub enum RelabelOutcome {
    Target(Box<Target>),
    /// Relabelling dropped the target. Holds its labels from before relabelling.
    Dropped(LabelSet),
}

/// Builds the targets of a group, and returns the error in place of each that cannot be scraped.
pub fn targets_of(group: &TargetGroup, config: &ScrapeConfig) -> Vec<Result<RelabelOutcome, Invalid>> {
    let checked = |index| {
        let made = target_at(group, index, config);
        if let RelabelOutcome::Target(target) = &made
            && let Err(error) = &target.endpoint
        {
            return Err(Invalid::new(format!("instance {index} in group {}: {error}", group.source)));
        }
        Ok(made)
    };
    (0..group.targets.len()).map(checked).collect()
}

/// Builds one target of a group, whether or not it can be scraped.
pub(super) fn target_at(group: &TargetGroup, index: usize, config: &ScrapeConfig) -> RelabelOutcome {
    let discovered = discovered_labels(&group.label_set(index), config);
    match keep(&discovered, config) {
        Some(kept) => RelabelOutcome::Target(Box::new(make_target(discovered, &kept, group.is_local, config))),
        None => RelabelOutcome::Dropped(discovered),
    }
}

/// Returns the input labels for relabelling: the discovered labels, plus the job's defaults for any that are missing.
pub fn discovered_labels(found: &LabelSet, config: &ScrapeConfig) -> LabelSet {
    let mut labels = found.to_builder();
    let mut default = |name: &str, value: &str| {
        if found.get(name).is_none() {
            labels.set(name, value);
        }
    };

    default(JOB_LABEL, &config.job_name);
    default(SCRAPE_INTERVAL_LABEL, &config.scrape_interval.to_string());
    default(SCRAPE_TIMEOUT_LABEL, &config.scrape_timeout.to_string());
    default(METRICS_PATH_LABEL, &config.metrics_path);
    default(SCHEME_LABEL, &config.scheme);
    for (name, configured) in histogram_keys(config) {
        default(name, if configured { "true" } else { "false" });
    }
    for (name, values) in &config.params {
        if let Some(first) = values.first() {
            default(&format!("{PARAM_LABEL_PREFIX}{name}"), first);
        }
    }

    labels.build()
}

/// Relabels the result of [`discovered_labels`], and removes the `__meta_` labels, which only relabelling sees. Returns
/// `None` if the target is dropped.
pub(super) fn keep(discovered: &LabelSet, config: &ScrapeConfig) -> Option<LabelSet> {
    let mut labels = discovered.to_builder();
    if !relabel::process(&mut labels, &config.relabel_configs, config.validation()) {
        return None;
    }

    labels.retain(|label| !label.name.starts_with(META_LABEL_PREFIX));
    if labels.get(INSTANCE_LABEL).is_none() {
        // A target that relabelling has left without an address is named after the one that it had.
        let address = labels.get(ADDRESS_LABEL).unwrap_or(discovered.get_or_empty(ADDRESS_LABEL));
        let instance = address_without_password(address);
        labels.set(INSTANCE_LABEL, &instance);
    }
    let kept = labels.build();
    let has_series_labels = kept.iter().any(|label| !label.name.starts_with(RESERVED_LABEL_PREFIX));
    has_series_labels.then_some(kept)
}

/// Builds the target for the result of [`keep`]. If its settings or its tenant are invalid, it reports that at the job's
/// interval or to the default tenant.
pub(super) fn make_target(discovered: LabelSet, kept: &LabelSet, is_local: bool, config: &ScrapeConfig) -> Target {
    let settings = Settings::from_labels(kept, config);
    let tenant = kept.get(TENANT_LABEL).map_or_else(|| Ok(TenantId::anonymous()), TenantId::new);
    let tenant = tenant.map_err(|error| Invalid::new(format!("invalid {TENANT_LABEL}: {error}")));
    let (endpoint, url_text) = target_url(kept, config);
    let endpoint = match (&settings, &tenant) {
        (Err(error), _) | (_, Err(error)) => Err(error.clone()),
        (Ok(_), Ok(_)) => endpoint,
    };

    let settings = settings.unwrap_or_else(|_| Settings::from_job(config));
    Target {
        tenant: tenant.unwrap_or_else(|_| TenantId::anonymous()),
        discovered,
        labels: kept.filter(|name| !name.starts_with(RESERVED_LABEL_PREFIX)),
        endpoint,
        url_text,
        interval_text: settings.interval_text,
        timeout_text: settings.timeout_text,
        interval: settings.interval,
        timeout: settings.timeout,
        histograms: settings.histograms,
        socket: kept.get(UNIX_SOCKET_LABEL).map(PathBuf::from),
        is_local,
    }
}

/// The settings of a job that the labels of a target can override.
struct Settings {
    interval_text: String,
    timeout_text: String,
    interval: Duration,
    timeout: Duration,
    histograms: HistogramConversion,
}

impl Settings {
    fn from_labels(labels: &LabelSet, config: &ScrapeConfig) -> Result<Self, Invalid> {
        let (interval_text, interval) = time_label("interval", labels.get(SCRAPE_INTERVAL_LABEL))?;
        let (timeout_text, timeout) = time_label("timeout", labels.get(SCRAPE_TIMEOUT_LABEL))?;
        if timeout > interval {
            return Err(Invalid::new(format!(
                "scrape timeout cannot be greater than scrape interval ({} > {})",
                quote(&timeout_text),
                quote(&interval_text)
            )));
        }
        Ok(Self { interval_text, timeout_text, interval, timeout, histograms: histogram_forms(labels, config)? })
    }

    fn from_job(config: &ScrapeConfig) -> Self {
        Self {
            interval_text: config.scrape_interval.to_string(),
            timeout_text: config.scrape_timeout.to_string(),
            interval: config.scrape_interval.as_std(),
            timeout: config.scrape_timeout.as_std(),
            histograms: HistogramConversion::default(),
        }
    }
}

/// Returns the job's histogram settings, each with the label that can override it.
fn histogram_keys(config: &ScrapeConfig) -> [(&'static str, bool); 3] {
    [
        (CLASSIC_TO_NHCB_LABEL, config.convert_classic_histograms_to_nhcb == Some(true)),
        (CLASSIC_HISTOGRAMS_LABEL, config.always_scrape_classic_histograms == Some(true)),
        (NATIVE_HISTOGRAMS_LABEL, config.scrape_native_histograms == Some(true)),
    ]
}

fn histogram_forms(labels: &LabelSet, config: &ScrapeConfig) -> Result<HistogramConversion, Invalid> {
    let form = |(name, configured): (&str, bool)| match labels.get(name) {
        None => Ok(configured),
        Some("1" | "t" | "T" | "true" | "TRUE" | "True") => Ok(true),
        Some("0" | "f" | "F" | "false" | "FALSE" | "False") => Ok(false),
        Some(other) => {
            let what = name.trim_matches('_').replace('_', " ");
            let other = quote(other);
            Err(Invalid::new(format!("error parsing {what}: strconv.ParseBool: parsing {other}: invalid syntax")))
        }
    };
    let [classic_as_native, always_classic, native] = histogram_keys(config).map(form);
    Ok(HistogramConversion { classic_as_native: classic_as_native?, always_classic: always_classic?, native: native? })
}

fn time_label(what: &str, value: Option<&str>) -> Result<(String, Duration), Invalid> {
    let text = value.unwrap_or_default();
    let ms = duration::parse_ms(text).map_err(|e| Invalid::new(format!("error parsing scrape {what}: {e}")))?;
    if ms <= 0 {
        return Err(Invalid::new(format!("scrape {what} cannot be 0")));
    }
    Ok((text.to_owned(), Duration::from_millis(ms as u64)))
}

/// Builds the endpoint from the labels `__scheme__`, `__address__`, `__metrics_path__` and `__param_*`. Also returns the
/// display form of its URL.
fn target_url(labels: &LabelSet, config: &ScrapeConfig) -> (Result<Endpoint, Invalid>, String) {
    let scheme = labels.get_or_empty(SCHEME_LABEL);
    let address = labels.get_or_empty(ADDRESS_LABEL);
    let mut endpoint = Endpoint::from_address(scheme, address);
    let mut placeholder;
    let url = match &mut endpoint {
        Ok(endpoint) => &mut endpoint.url,
        // The path and the parameters are shown anyway.
        Err(_) => {
            placeholder = Url::parse("http://invalid").expect("it is a URL");
            &mut placeholder
        }
    };
    // The path is not URL-encoded, so a percent sign in it is literal.
    url.set_path(&labels.get_or_empty(METRICS_PATH_LABEL).replace('%', "%25"));

    let mut params = config.params.clone();
    for label in labels {
        if let Some(name) = label.name.strip_prefix(PARAM_LABEL_PREFIX) {
            let values = params.entry(name.to_owned()).or_default();
            values.drain(..values.len().min(1));
            values.insert(0, label.value.to_owned());
        }
    }
    if params.values().any(|values| !values.is_empty()) {
        let pairs = params.iter().flat_map(|(name, values)| values.iter().map(move |value| (name, value)));
        url.query_pairs_mut().extend_pairs(pairs);
    }

    let query = url.query().map_or(String::new(), |query| format!("?{query}"));
    let path = if labels.get(METRICS_PATH_LABEL).is_none() { "" } else { url.path() };
    let shown = address_without_password(address);
    // A URL escapes the percent sign before a zone.
    let shown = if shown.starts_with('[') { shown.replace('%', "%25") } else { shown };
    let text = format!("{scheme}://{shown}{path}{query}");
    (endpoint, text)
}

/// The address at which users reach this node. Used for targets whose host is `localhost`.
#[derive(Clone, Debug)]
pub struct ExternalAddress {
    pub scheme: String,
    /// The host, including the port unless it is the scheme's default.
    pub host: String,
    /// The port that the node listens on.
    pub listen_port: u16,
}

impl Target {
    /// Returns a hash that identifies the target. Targets with the same tenant, labels, URL and socket are the same.
    pub fn identity(&self) -> u64 {
        let mut bytes = self.labels.as_bytes().to_vec();
        bytes.push(0);
        bytes.extend_from_slice(self.url_text.as_bytes());
        if let Some(socket) = &self.socket {
            bytes.push(0);
            bytes.extend_from_slice(socket.as_os_str().as_encoded_bytes());
        }
        // A target with invalid settings must not take the place of a duplicate that works.
        if self.endpoint.is_err() {
            bytes.push(1);
        }
        // The hash sets the phase, on which nodes of older releases must agree for the targets of `anonymous`.
        if self.tenant.as_str() != tenant::ANONYMOUS {
            bytes.extend_from_slice(&[0, 0]);
            bytes.extend_from_slice(self.tenant.as_str().as_bytes());
        }
        twox_hash::XxHash64::oneshot(0, &bytes)
    }

    /// Returns the hash that decides which partition the target belongs to.
    pub fn key(&self) -> TargetKey {
        TargetKey::new(&self.tenant, &self.labels)
    }

    /// Returns the time until the next scrape. The phase within the interval depends only on the target and the seed,
    /// so it survives restarts.
    pub fn offset(&self, now: TimestampMs, seed: u64) -> Duration {
        offset_of(self.identity(), self.interval.as_millis() as i64, now, seed)
    }

    /// Returns the URL for users on other hosts. `localhost` and the loopback addresses are replaced with the node's
    /// host name, and the node's own address with its external address. An invalid target has none, because the web
    /// UI links to it and its scheme can be anything.
    pub fn global_url(&self, external: &ExternalAddress) -> String {
        if self.endpoint.is_err() {
            return String::new();
        }
        let Some((scheme, rest)) = self.url_text.split_once("://") else { return self.url_text.clone() };
        let (address, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let Some((host, port)) = address.rsplit_once(':') else { return self.url_text.clone() };
        if !matches!(host.trim_matches(['[', ']']), "127.0.0.1" | "localhost" | "::1") {
            return self.url_text.clone();
        }
        if port.parse() == Ok(external.listen_port) {
            return format!("{}://{}{path}", external.scheme, external.host);
        }
        let own = external.host.rsplit_once(':').map_or(external.host.as_str(), |(host, _)| host);
        format!("{scheme}://{own}:{port}{path}")
    }
}

/// Returns [`Target::offset`] for the target with this identity and interval.
pub(super) fn offset_of(identity: u64, interval_ms: i64, now: TimestampMs, seed: u64) -> Duration {
    let phase = ((identity ^ seed) % interval_ms as u64) as i64;
    Duration::from_millis((phase - now).rem_euclid(interval_ms) as u64)
}
