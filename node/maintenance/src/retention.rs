//! The retention limits by time and size. As in Prometheus, the configuration's `storage.tsdb.retention` section
//! overrides everything else if it is present, and a zero or missing key in it means no limit. Otherwise the flags
//! apply, and without flags the default.
//!
//! Deleted data cannot be recovered, so a limit that cannot be determined is not enforced, and a warning is logged.

mod rules;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_config::server::RetentionConfig;
use pharos_config::{ByteSize, Config, PromDuration};
use pharos_model::TenantId;
use pharos_replica::config::NodeConfig;
use pharos_replica::disk_space::DiskSpace;
use pharos_storage::retention::{RetentionRule, SeriesRetention};
use prometheus::{IntGauge, Registry};
use tracing::{info, warn};

pub use self::rules::RetentionRules;

/// The retention time if neither a time nor a size is configured.
const RETENTION_DEFAULT: PromDuration = PromDuration::from_secs(15 * 24 * 3600);

/// The retention limits in effect. Clones share the same state.
#[derive(Clone, Debug)]
pub struct Retention {
    flags: RetentionConfig,
    /// The directory of the data files, or `None` if they are in a bucket.
    folder: Option<PathBuf>,
    limits: Arc<Mutex<RetentionConfig>>,
    rules: Arc<Mutex<RetentionRules>>,
    /// Nonzero while nothing may be deleted, because a restore could not bring back all retention settings.
    suspended: IntGauge,
}

impl Retention {
    /// Creates the state without limits, so nothing is deleted until a configuration is applied.
    pub fn new(config: &NodeConfig) -> Self {
        let folder = match &config.object_store {
            Some(url) => url.strip_prefix("file://").map(PathBuf::from),
            None => Some(config.storage_path.clone()),
        };
        Self::unlimited(default_retention(config), folder)
    }

    fn unlimited(flags: RetentionConfig, folder: Option<PathBuf>) -> Self {
        let suspended = IntGauge::new(
            "pharos_retention_suspended",
            "Whether retention deletes nothing, because documents have not been pushed again since a restore.",
        );
        let suspended = suspended.expect("the name of the metric is valid");
        Self { flags, folder, limits: Arc::default(), rules: Arc::default(), suspended }
    }

    pub fn register(&self, registry: &Registry) -> prometheus::Result<()> {
        registry.register(Box::new(self.suspended.clone()))
    }

    pub fn is_suspended(&self) -> bool {
        self.suspended.get() != 0
    }

    pub fn set_suspended(&self, is_suspended: bool) {
        self.suspended.set(is_suspended.into());
    }

    #[cfg(test)]
    pub fn of(time: Option<Duration>, bytes: Option<u64>) -> Self {
        let limits = of_flags(time, bytes);
        Self { limits: Arc::new(Mutex::new(limits.clone())), ..Self::unlimited(limits, None) }
    }

    /// Applies the retention settings of a configuration. They take effect at the next check for expired files.
    pub fn apply(&self, config: &Config) {
        let file = config.storage.tsdb.as_ref().and_then(|tsdb| tsdb.retention.as_ref());
        let limits = file.unwrap_or(&self.flags).clone();
        for warning in warnings(&self.flags, &limits, self.capacity().is_some()) {
            warn!("{warning}");
        }
        let old = std::mem::replace(&mut *self.limits.lock(), limits);
        if old != *self.limits.lock() {
            info!(retention = self.text(), "TSDB retention updated");
        }
    }

    pub fn rule(&self) -> RetentionRule {
        if self.is_suspended() {
            return RetentionRule::default();
        }
        let limits = self.limits.lock().clone();
        let bytes = if limits.percentage > 0.0 {
            self.capacity().map(|bytes| (bytes as f64 * limits.percentage / 100.0) as u64)
        } else {
            Some(limits.size.0)
        };
        let time_ms = Some(limits.time.0);
        RetentionRule { time_ms: time_ms.filter(|time| *time > 0), bytes: bytes.filter(|bytes| *bytes > 0) }
    }

    /// Applies the retention rules for tenants and series.
    pub fn set_rules(&self, rules: RetentionRules) {
        *self.rules.lock() = rules;
    }

    /// Returns the retention rules for a tenant's series, or `None` if only the global retention applies.
    pub fn of_series(&self, tenant: &TenantId) -> Option<Arc<SeriesRetention>> {
        let otherwise_ms = self.rule().time_ms;
        self.rules.lock().of(tenant, otherwise_ms).filter(|_| !self.is_suspended())
    }

    /// Returns the usable bytes on the disk that holds the data files, or `None` if that is unknown.
    pub fn available_bytes(&self) -> Option<u64> {
        self.folder.as_deref().and_then(DiskSpace::of).map(DiskSpace::available_bytes)
    }

    /// Formats the limits as Prometheus does, for example `15d or 10GiB`.
    pub fn text(&self) -> String {
        let limits = self.limits.lock().clone();
        let limits = [
            (limits.time.0 > 0, limits.time.to_string()),
            (limits.size.0 > 0, limits.size.to_string()),
            (limits.percentage > 0.0, format!("{}%", limits.percentage)),
        ];
        let given = limits.into_iter().filter_map(|(is_given, text)| is_given.then_some(text));
        given.collect::<Vec<_>>().join(" or ")
    }

    /// Returns the size in bytes of the disk that holds the data files.
    fn capacity(&self) -> Option<u64> {
        self.folder.as_deref().and_then(DiskSpace::of).map(|disk| disk.size_bytes)
    }
}

/// Returns the retention that applies if the configuration has no retention section.
pub fn default_retention(config: &NodeConfig) -> RetentionConfig {
    of_flags(config.retention_time, config.retention_bytes)
}

fn of_flags(time: Option<Duration>, bytes: Option<u64>) -> RetentionConfig {
    let default = if bytes.is_none() { RETENTION_DEFAULT } else { PromDuration::default() };
    let time = time.map_or(default, |time| PromDuration(time.as_millis() as i64));
    RetentionConfig { time, size: ByteSize(bytes.unwrap_or_default()), ..RetentionConfig::default() }
}

/// Returns warnings about limits that may not behave as the operator expects.
fn warnings(flags: &RetentionConfig, limits: &RetentionConfig, knows_capacity: bool) -> Vec<&'static str> {
    let has_flags = *flags != of_flags(None, None);
    let by_percentage = limits.percentage > 0.0;
    [
        (*limits == RetentionConfig::default(), "storage.tsdb.retention sets no limit: no sample is ever deleted"),
        (
            has_flags && limits != flags,
            "the --storage.tsdb.retention.* flags are ignored, because the configuration sets storage.tsdb.retention",
        ),
        (
            by_percentage && limits.size.0 > 0,
            "storage.tsdb.retention.size is ignored, because storage.tsdb.retention.percentage is specified",
        ),
        (
            by_percentage && !knows_capacity,
            "storage.tsdb.retention.percentage has no effect and deletes no samples, because the size of the object store is not known",
        ),
    ]
    .into_iter()
    .filter_map(|(applies, warning)| applies.then_some(warning))
    .collect()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use pharos_config::load_with;
    use pharos_fs::InMemory;

    use super::*;

    const DAY_MS: i64 = 24 * 3600 * 1000;
    const WEEK: Duration = Duration::from_secs(7 * 24 * 3600);

    fn file(section: &str) -> Config {
        let text = format!("storage: {{tsdb: {{{section}}}}}\n");
        let fs = InMemory::new([("/p.yml", text)]);
        load_with(Path::new("/p.yml"), &fs, &|_| None, Default::default()).unwrap().config
    }

    fn retention(flags: RetentionConfig, folder: Option<PathBuf>, section: &str) -> Retention {
        let retention = Retention::unlimited(flags, folder);
        retention.apply(&file(section));
        retention
    }

    #[test]
    fn the_section_of_the_file_holds_alone_and_zero_is_no_limit() {
        let days = |days: i64| RetentionRule { time_ms: Some(days * DAY_MS), bytes: None };
        let unlimited = RetentionRule::default();
        let week_and_gib = RetentionRule { bytes: Some(1 << 30), ..days(7) };
        let only_size = RetentionRule { time_ms: None, bytes: Some(5 << 20) };
        for (section, with_flags, without) in [
            ("", week_and_gib, days(15)),
            ("retention:", week_and_gib, days(15)),
            ("retention: {}", unlimited, unlimited),
            ("retention: {time: 0}", unlimited, unlimited),
            ("retention: {time: 0s, size: 0}", unlimited, unlimited),
            ("retention: {time: }", unlimited, unlimited),
            ("retention: {time: 3d}", days(3), days(3)),
            ("retention: {size: 5MB}", only_size, only_size),
        ] {
            let rule = |flags| retention(flags, None, section).rule();
            let rules = (rule(of_flags(Some(WEEK), Some(1 << 30))), rule(of_flags(None, None)));
            assert_eq!(rules, (with_flags, without), "{section}");
        }
        assert_eq!(retention(of_flags(None, Some(5 << 20)), None, "").rule(), only_size, "a size replaces the default");
    }

    #[test]
    fn a_percentage_is_of_the_disk_that_data_files_are_on() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("not/there/yet");
        let whole = DiskSpace::of(&folder).unwrap().size_bytes;
        let flags = of_flags(Some(WEEK), None);
        let half = retention(flags.clone(), Some(folder), "retention: {percentage: 50, size: 1MB, time: 1d}");
        assert_eq!(half.rule(), RetentionRule { time_ms: Some(DAY_MS), bytes: Some(whole / 2) });
        assert_eq!(half.text(), "1d or 1MiB or 50%");
        let bucket = retention(flags, None, "retention: {percentage: 50, size: 1MB}");
        assert_eq!(bucket.rule(), RetentionRule::default(), "what is not known deletes nothing");
    }

    #[test]
    fn surprising_settings_cause_warnings() {
        let texts = |flags: &RetentionConfig, section: &str, knows_capacity| {
            let limits = file(section).storage.tsdb.unwrap().retention.unwrap_or(flags.clone());
            warnings(flags, &limits, knows_capacity).join("\n")
        };
        let (none, week) = (of_flags(None, None), of_flags(Some(WEEK), None));
        assert_eq!(texts(&week, "", true) + &texts(&none, "", true) + &texts(&none, "retention: {time: 3d}", true), "");
        assert!(texts(&none, "retention: {time: 0}", true).contains("no sample is ever deleted"));
        assert!(texts(&week, "retention: {size: 1GB}", true).contains("--storage.tsdb.retention.* flags are ignored"));
        assert!(texts(&week, "retention: {size: 1GB, percentage: 1}", true).contains("size is ignored"));
        assert!(texts(&week, "retention: {percentage: 1}", false).contains("has no effect"));
    }
}
