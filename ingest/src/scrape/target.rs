//! Builds scrape targets, with their labels and URL, from discovered groups according to a job's configuration.

use std::path::PathBuf;
use std::time::Duration;

use pharos_config::credentials::address_without_password;
use pharos_config::discovery::{ADDRESS_LABEL, check_address};
use pharos_config::error::Invalid;
use pharos_config::relabel;
use pharos_config::{ScrapeConfig, TargetGroup};
use pharos_model::labels::quote;
use pharos_model::partition::TargetKey;
use pharos_model::{LabelSet, LabelSetBuilder, TenantId, TimestampMs, duration, tenant};
use reqwest::Url;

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
    pub url: Url,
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

/// Builds the targets of a group. An invalid address yields an error and does not affect the others.
pub fn targets_of(group: &TargetGroup, config: &ScrapeConfig) -> Vec<Result<RelabelOutcome, Invalid>> {
    (0..group.targets.len()).map(|index| target_at(group, index, config)).collect()
}

/// Like [`targets_of`], but builds one target.
pub(super) fn target_at(group: &TargetGroup, index: usize, config: &ScrapeConfig) -> Result<RelabelOutcome, Invalid> {
    let in_group = |e| Invalid::new(format!("instance {index} in group {}: {e}", group.source));
    make_target(&group.label_set(index), group.is_local, config).map_err(in_group)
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

fn make_target(found: &LabelSet, is_local: bool, config: &ScrapeConfig) -> Result<RelabelOutcome, Invalid> {
    let discovered = discovered_labels(found, config);
    let Some(kept) = keep(&discovered, config)? else { return Ok(RelabelOutcome::Dropped(discovered)) };
    let labels = kept.all.filter(|name| !name.starts_with(RESERVED_LABEL_PREFIX));
    if labels.is_empty() {
        return Ok(RelabelOutcome::Dropped(discovered));
    }

    let (url, url_text) = target_url(&kept.all, config)?;
    Ok(RelabelOutcome::Target(Box::new(Target {
        tenant: kept.tenant,
        discovered,
        labels,
        url,
        url_text,
        interval_text: kept.interval_text,
        timeout_text: kept.timeout_text,
        interval: kept.interval,
        timeout: kept.timeout,
        histograms: kept.histograms,
        socket: kept.socket,
        is_local,
    })))
}

/// A target that relabelling kept.
pub(super) struct RelabelledTarget {
    /// All labels except the `__meta_` labels, which only relabelling sees.
    pub(super) all: LabelSet,
    tenant: TenantId,
    interval_text: String,
    timeout_text: String,
    interval: Duration,
    timeout: Duration,
    histograms: HistogramConversion,
    socket: Option<PathBuf>,
}

/// Relabels the result of [`discovered_labels`]. Returns `None` if the target is dropped.
pub(super) fn keep(discovered: &LabelSet, config: &ScrapeConfig) -> Result<Option<RelabelledTarget>, Invalid> {
    let mut labels = discovered.to_builder();
    if !relabel::process(&mut labels, &config.relabel_configs, config.validation()) {
        return Ok(None);
    }

    let address = labels.get(ADDRESS_LABEL).ok_or_else(|| Invalid::new("no address"))?.to_owned();
    check_address(&address)?;

    let (interval_text, interval) = time_label("interval", labels.get(SCRAPE_INTERVAL_LABEL))?;
    let (timeout_text, timeout) = time_label("timeout", labels.get(SCRAPE_TIMEOUT_LABEL))?;
    if timeout > interval {
        return Err(Invalid::new(format!(
            "scrape timeout cannot be greater than scrape interval ({} > {})",
            quote(&timeout_text),
            quote(&interval_text)
        )));
    }

    let histograms = histogram_forms(&labels, config)?;
    let socket = labels.get(UNIX_SOCKET_LABEL).map(PathBuf::from);
    let tenant = labels.get(TENANT_LABEL).map_or_else(|| Ok(TenantId::anonymous()), TenantId::new);
    let tenant = tenant.map_err(|error| Invalid::new(format!("invalid {TENANT_LABEL}: {error}")))?;

    labels.retain(|label| !label.name.starts_with(META_LABEL_PREFIX));
    if labels.get(INSTANCE_LABEL).is_none() {
        labels.set(INSTANCE_LABEL, &address_without_password(&address));
    }
    let all = labels.build();
    Ok(Some(RelabelledTarget { all, tenant, interval_text, timeout_text, interval, timeout, histograms, socket }))
}

/// Returns the job's histogram settings, each with the label that can override it.
fn histogram_keys(config: &ScrapeConfig) -> [(&'static str, bool); 3] {
    [
        (CLASSIC_TO_NHCB_LABEL, config.convert_classic_histograms_to_nhcb == Some(true)),
        (CLASSIC_HISTOGRAMS_LABEL, config.always_scrape_classic_histograms == Some(true)),
        (NATIVE_HISTOGRAMS_LABEL, config.scrape_native_histograms == Some(true)),
    ]
}

fn histogram_forms(labels: &LabelSetBuilder, config: &ScrapeConfig) -> Result<HistogramConversion, Invalid> {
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

/// Builds the URL from the labels `__scheme__`, `__address__`, `__metrics_path__` and `__param_*`. Also returns its
/// display form.
fn target_url(labels: &LabelSet, config: &ScrapeConfig) -> Result<(Url, String), Invalid> {
    let scheme = labels.get_or_empty(SCHEME_LABEL);
    if !["http", "https"].iter().any(|known| scheme.eq_ignore_ascii_case(known)) {
        return Err(Invalid::new(format!("invalid scheme: {}", quote(scheme))));
    }

    let address = labels.get_or_empty(ADDRESS_LABEL);
    let base = format!("{scheme}://{address}");
    let mut url = Url::parse(&base).map_err(|e| Invalid::new(format!("invalid address {}: {e}", quote(address))))?;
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
    let text = format!("{scheme}://{}{path}{query}", address_without_password(address));
    Ok((url, text))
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
    /// host name, and the node's own address with its external address.
    pub fn global_url(&self, external: &ExternalAddress) -> String {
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
