//! The retention of the cluster, as this node sees it. `docs/adr/0042-retention-of-the-cluster.md` has the reasons for the design.
//!
//! A node's own limits come from the configuration's `storage.tsdb.retention` section if that is present, where zero
//! means no limit, and otherwise from the flags. For a period that they leave out, the node asks for the one in force.
//! The limits are only a request: the [`RetentionCoordinator`] records them in the metadata, and leaders enforce what is
//! in force there.
//!
//! Deleted data cannot be recovered, so a limit that cannot be determined is not enforced.

mod coordinator;
mod impact;
mod policy;
mod record;
mod report;
mod resolved;
mod rules;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use pharos_cluster::meta::Documents;
use pharos_config::server::RetentionConfig;
use pharos_config::{ByteSize, Config, PromDuration};
use pharos_model::{NodeId, TimestampMs};
use pharos_replica::config::{Downsampling, NodeConfig};
use pharos_replica::disk_space::DiskSpace;
use pharos_storage::retention::Excess;
use pharos_watch::TakeLatest;
use prometheus::{IntGauge, Registry};
use tokio::sync::{Notify, watch};
use tracing::{info, warn};

pub use self::coordinator::{RetentionCoordinator, RetentionError, Verdict};
pub use self::impact::Impact;
use self::policy::{Limits, Policy, RulesDigest};
use self::record::{Declaration, Record};
pub use self::report::{AnnouncedChange, Growth, RetentionReport};
pub use self::resolved::ResolvedPolicy;
use self::resolved::RulesCache;
pub use self::rules::RetentionRules;
use crate::retention_rules::{awaited_documents, current_rules};

/// The retention time of a new local store without retention settings.
pub(crate) const RETENTION_DEFAULT_MS: i64 = 15 * 24 * 3_600_000;

/// The node's view of the retention, which follows its replica of the metadata. Clones share the same state.
#[derive(Clone, Debug)]
pub struct Retention {
    flags: RetentionConfig,
    downsampling: Downsampling,
    /// See [`NodeConfig::has_default_retention`].
    has_default: bool,
    /// The directory of the data files, or `None` if they are in a bucket.
    folder: Option<PathBuf>,
    is_standalone: bool,
    is_query_node: bool,
    state: Arc<Mutex<State>>,
    /// Notified when the node's declaration has changed.
    changed: Arc<Notify>,
    /// Nonzero while nothing may be deleted, because a restore could not bring back all retention settings.
    suspended: IntGauge,
}

/// What a node's flags and configuration say.
#[derive(Clone, Debug, PartialEq)]
struct Settings {
    limits: RetentionConfig,
    /// Whether a new store gets the default time, because neither the flags nor the file mention the retention.
    takes_default: bool,
}

#[derive(Debug, Default)]
struct State {
    /// The node's own settings, or `None` while it has no valid configuration.
    own: Option<Settings>,
    held_back: Option<Impact>,
    node: NodeId,
    cluster: String,
    /// Whether this process has started the cluster without any data.
    is_founder: bool,
    source: Option<watch::Receiver<Arc<Documents>>>,
    /// Whether the node has read the newest record since it started. Its disk may have one that keeps less.
    is_synced: bool,
    write_failure: Option<String>,
    // The remaining fields are derived from the documents.
    documents: Arc<Documents>,
    record: Record,
    read_failure: Option<String>,
    rules: RulesCache,
    /// Whether the current `retention.yml` lacks a rule that is in force.
    omits_rule: bool,
    enforced: Arc<ResolvedPolicy>,
    expected: Arc<ResolvedPolicy>,
    wanted: Arc<ResolvedPolicy>,
}

impl Retention {
    /// Creates the state without limits, so nothing is deleted until a configuration is applied.
    pub fn new(config: &NodeConfig) -> Self {
        let folder = match &config.object_store {
            Some(url) => url.strip_prefix("file://").map(PathBuf::from),
            None => Some(config.storage_path.clone()),
        };
        let downsampling = config.downsampling;
        let is_standalone = config.cluster.is_none();
        let is_query_node = config.is_query_node();
        let has_default = config.has_default_retention;
        let unlimited = Self::unlimited(retention_of_flags(config), folder);
        Self { downsampling, has_default, is_standalone, is_query_node, ..unlimited }
    }

    fn unlimited(flags: RetentionConfig, folder: Option<PathBuf>) -> Self {
        let suspended = IntGauge::new(
            "pharos_retention_suspended",
            "Whether retention deletes nothing, because documents have not been pushed again since a restore.",
        );
        Self {
            flags,
            downsampling: Downsampling::default(),
            has_default: true,
            folder,
            is_standalone: true,
            is_query_node: false,
            state: Arc::default(),
            changed: Arc::default(),
            suspended: suspended.expect("the name of the metric is valid"),
        }
    }

    pub fn register(&self, registry: &Registry) -> prometheus::Result<()> {
        registry.register(Box::new(self.suspended.clone()))
    }

    /// Returns a retention that is in force without a coordinator.
    #[cfg(test)]
    pub fn of(time: Option<Duration>, bytes: Option<u64>) -> Self {
        let retention = Self::unlimited(of_flags(time, bytes), None);
        retention.state().is_founder = true;
        retention.apply(&Config::default());
        let limits = retention.wanted().limits;
        retention.state().record.in_force = Some(Policy { limits, rules: [RulesDigest::of("")].into() });
        retention.set_synced();
        retention
    }

    /// Makes the retention settings of a configuration the node's request.
    pub fn apply(&self, config: &Config) {
        let file = config.storage.tsdb.as_ref().and_then(|tsdb| tsdb.retention.as_ref());
        let limits = file.unwrap_or(&self.flags).clone();
        for warning in warnings(&self.flags, &limits, self.disk().is_some()) {
            warn!("{warning}");
        }

        let takes_default = self.has_default && file.is_none() && limits == RetentionConfig::default();
        let own = Some(Settings { limits, takes_default });
        let mut state = self.state();
        if state.own != own {
            (state.own, state.held_back) = (own, None);
            let requested = self.requested(&state, &state.record).unwrap_or_default();
            info!(retention = requested.describe(), "TSDB retention updated");
            self.derive(&mut state);
            self.changed.notify_one();
        }
    }

    /// Returns the policy by which data may be deleted now.
    pub fn enforced(&self) -> Arc<ResolvedPolicy> {
        Arc::clone(&self.state().enforced)
    }

    /// Returns the policy in force, even while this node may not enforce it yet.
    pub fn expected(&self) -> Arc<ResolvedPolicy> {
        Arc::clone(&self.state().expected)
    }

    /// Returns the policy that the members and `retention.yml` ask for. It may still wait for the end of its notice.
    pub fn wanted(&self) -> Arc<ResolvedPolicy> {
        Arc::clone(&self.state().wanted)
    }

    /// Returns the excess over the retention size if it may be deleted now. Sealing adds little between two checks, so
    /// an excess of more than half the limit has another cause, and is announced first.
    pub fn admit_excess(&self, excess: Option<Excess>, bytes_max: u64, now_ms: TimestampMs) -> Option<Excess> {
        let mut state = self.state();
        let is_approved = now_ms < state.record.approved_until_ms;
        let large = excess.filter(|excess| excess.bytes > bytes_max / 2 && !is_approved);
        state.held_back = large.map(Impact::of_excess);
        excess.filter(|_| large.is_none())
    }

    /// Returns the usable bytes on the disk that holds the data files, or `None` if that is unknown.
    pub fn available_bytes(&self) -> Option<u64> {
        self.disk().map(DiskSpace::available_bytes)
    }

    /// Formats the limits in force as Prometheus does, for example `15d or 10GiB`.
    pub fn text(&self) -> String {
        let state = self.state();
        let expected = state.expected.limits.as_config();
        // Only the node's own settings have a size that a percentage overrides.
        let own = state.own.as_ref().filter(|_| self.requested(&state, &state.record) == Some(state.expected.limits));
        let own = own.map(|own| RetentionConfig { time: expected.time, ..own.limits.clone() });
        policy::text(&own.unwrap_or(expected))
    }

    fn disk(&self) -> Option<DiskSpace> {
        self.folder.as_deref().and_then(DiskSpace::of)
    }

    fn follow(&self, mut documents: watch::Receiver<Arc<Documents>>, node: NodeId, cluster: &str, is_founder: bool) {
        documents.mark_changed();
        let mut state = self.state();
        (state.source, state.node, state.cluster) = (Some(documents), node, cluster.to_owned());
        state.is_founder = is_founder;
    }

    fn declaration(&self, record: &Record) -> Option<Declaration> {
        let state = self.state();
        Some(Declaration { limits: self.requested(&state, record)?, held_back: state.held_back.clone() })
    }

    /// Returns the limits that this node asks for, given what `record` has in force. A store that is not new and has no
    /// limits in force yet may hold anything, so its samples are kept.
    fn requested(&self, state: &State, record: &Record) -> Option<Limits> {
        let own = state.own.as_ref()?;
        let is_new = (state.is_founder || record.is_new) && !record.is_restored;
        let first =
            Limits { time_ms: (own.takes_default && is_new).then_some(RETENTION_DEFAULT_MS), ..Limits::default() };
        let in_force = record.in_force.as_ref().map_or(first, |policy| policy.limits);
        Some(Limits::of(&own.limits, &self.downsampling, in_force))
    }

    fn omits_rule(&self) -> bool {
        self.state().omits_rule
    }

    fn record(&self) -> Record {
        self.state().record.clone()
    }

    fn is_synced(&self) -> bool {
        self.state().is_synced
    }

    fn set_synced(&self) {
        let mut state = self.state();
        state.is_synced = true;
        self.derive(&mut state);
    }

    fn failure(&self) -> Option<String> {
        let state = self.state();
        state.read_failure.clone().or_else(|| state.write_failure.clone())
    }

    fn set_failure(&self, failure: Option<String>) {
        self.state().write_failure = failure;
    }

    fn resolve(&self, policy: &Policy) -> ResolvedPolicy {
        self.resolve_in(&mut self.state(), policy)
    }

    fn resolve_in(&self, state: &mut State, policy: &Policy) -> ResolvedPolicy {
        let rules = state.rules.resolve(policy, &state.documents);
        ResolvedPolicy { limits: policy.limits, rules, folder: self.folder.clone() }
    }

    /// Returns the state, brought up to date with the local replica of the metadata. A leader that has just read a
    /// manifest therefore knows every change of the retention that came before.
    fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        if let Some(source) = state.source.as_mut().filter(|source| source.has_changed().unwrap_or(false)) {
            let documents = source.take_latest();
            let record = Record::read(&documents, &state.cluster);
            state.read_failure = record.as_ref().err().cloned();
            (state.record, state.documents) = (record.unwrap_or_default(), documents);
            self.show_suspension(&awaited_documents(&state.documents));
            self.derive(&mut state);
        }
        state
    }

    fn show_suspension(&self, awaited: &[&str]) {
        match (self.suspended.get() != 0, awaited.is_empty()) {
            (false, false) => warn!(
                documents = awaited.join(","),
                "retention is suspended, because the restore could not bring back documents that may set it: push them with `pharos cluster config push`, or push an empty file if there was none"
            ),
            (true, true) => info!("retention is no longer suspended"),
            _ => {}
        }
        self.suspended.set((!awaited.is_empty()).into());
    }

    /// Derives the policies. Each includes the node's own limits and the current rules, which the record may lack yet.
    fn derive(&self, state: &mut State) {
        let mut record = state.record.clone();
        let limits = self.requested(state, &record).unwrap_or_default();
        if !self.is_query_node || record.nodes.is_empty() {
            record.declare(state.node, Declaration { limits, held_back: None });
        }

        let wanted = record
            .wanted(&RulesDigest::of(current_rules(&state.documents)))
            .expect("some node has declared its limits");
        let in_force = record.in_force.map(|mut in_force| {
            in_force.widen(&wanted);
            Arc::new(self.resolve_in(state, &in_force))
        });

        let is_suspended = self.suspended.get() != 0;
        let may_delete = state.is_synced && state.own.is_some() && !record.is_restored && !is_suspended;
        state.wanted = Arc::new(self.resolve_in(state, &wanted));
        state.enforced = in_force.clone().filter(|_| may_delete).unwrap_or_default();

        let is_omitted = |old: &Arc<RetentionRules>| state.wanted.rules.iter().any(|new| new.omit_a_rule_of(old));
        state.omits_rule = in_force.as_ref().is_some_and(|in_force| in_force.rules.iter().any(is_omitted));

        // As in Prometheus, a single node shows a new value as soon as the reload returns, unless it is then announced.
        let is_immediate = record.announced.is_none() && (self.is_standalone || in_force.is_none());
        state.expected = match is_immediate && !record.is_restored && !is_suspended {
            true => Arc::clone(&state.wanted),
            false => in_force.unwrap_or_default(),
        };
    }
}

/// Returns the record for a restore whose backup has none. Its retention is unknown, so it keeps everything.
pub(crate) fn unknown_record() -> String {
    Record::new("").encode()
}

/// Returns the retention that applies if the configuration has no retention section.
pub fn retention_of_flags(config: &NodeConfig) -> RetentionConfig {
    of_flags(config.retention_time, config.retention_bytes)
}

fn of_flags(time: Option<Duration>, bytes: Option<u64>) -> RetentionConfig {
    let time = time.map(|time| PromDuration(time.as_millis() as i64));
    RetentionConfig { time, size: ByteSize(bytes.unwrap_or_default()), ..RetentionConfig::default() }
}

/// Returns warnings about limits that may not behave as the operator expects.
fn warnings(flags: &RetentionConfig, limits: &RetentionConfig, knows_capacity: bool) -> Vec<&'static str> {
    let has_flags = *flags != of_flags(None, None);
    let by_percentage = limits.percentage > 0.0;
    let no_limit = RetentionConfig { time: Some(PromDuration(0)), ..RetentionConfig::default() };
    [
        (*limits == no_limit, "storage.tsdb.retention sets no limit: no sample is ever deleted"),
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
    use pharos_storage::retention::RetentionRule;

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
        retention.state().is_founder = true;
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
            let rule = |flags| retention(flags, None, section).wanted().rule();
            let rules = (rule(of_flags(Some(WEEK), Some(1 << 30))), rule(of_flags(None, None)));
            assert_eq!(rules, (with_flags, without), "{section}");
        }
        assert_eq!(
            retention(of_flags(None, Some(5 << 20)), None, "").wanted().rule(),
            only_size,
            "a size replaces the default"
        );
    }

    #[test]
    fn only_a_new_local_store_gets_the_default() {
        let time_ms = |has_default, is_founder, record: &Record| {
            let retention = Retention { has_default, ..Retention::unlimited(of_flags(None, None), None) };
            retention.state().is_founder = is_founder;
            retention.apply(&Config::default());
            retention.declaration(record).unwrap().limits.time_ms
        };
        let mut record = Record::default();
        assert_eq!(time_ms(true, true, &record), Some(15 * DAY_MS));
        assert_eq!([time_ms(false, true, &record), time_ms(true, false, &record)], [None, None]);
        record.mark_restored();
        assert_eq!(time_ms(true, true, &record), None);
        for in_force_ms in [None, Some(DAY_MS), Some(365 * DAY_MS)] {
            let limits = Limits { time_ms: in_force_ms, ..Limits::default() };
            record.in_force = Some(Policy { limits, rules: [RulesDigest::of("")].into() });
            assert_eq!(time_ms(true, true, &record), in_force_ms);
        }
    }

    #[test]
    fn a_percentage_is_of_the_disk_that_data_files_are_on() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("not/there/yet");
        let whole = DiskSpace::of(&folder).unwrap().size_bytes;
        let flags = of_flags(Some(WEEK), None);
        let half = retention(flags.clone(), Some(folder), "retention: {percentage: 50, size: 1MB, time: 1d}");
        assert_eq!(half.wanted().rule(), RetentionRule { time_ms: Some(DAY_MS), bytes: Some(whole / 2) });
        assert_eq!(half.text(), "1d or 1MiB or 50%");
        let bucket = retention(flags, None, "retention: {percentage: 50, size: 1MB}");
        assert_eq!(bucket.wanted().rule(), RetentionRule::default(), "what is not known deletes nothing");
    }

    #[test]
    fn nothing_is_enforced_before_the_cluster_has_decided() {
        assert_eq!(retention(of_flags(Some(WEEK), None), None, "").enforced().rule(), RetentionRule::default());
    }

    #[test]
    fn an_excess_of_more_than_half_the_size_is_held_back_until_it_is_approved() {
        let retention = Retention::of(None, Some(100));
        let admits = |bytes| retention.admit_excess(Some(Excess { from_ms: 0, until_ms: 1, bytes }), 100, 5).is_some();
        assert_eq!([admits(50), admits(51)], [true, false]);
        let held_back = || retention.declaration(&Record::default()).unwrap().held_back;
        assert_eq!(held_back().unwrap().size_bytes, 51);
        retention.state().record.approved_until_ms = 6;
        assert!(admits(51) && held_back().is_none());
    }

    #[test]
    fn surprising_settings_cause_warnings() {
        let texts = |flags: &RetentionConfig, section: &str, knows_capacity| {
            let limits = file(section).storage.tsdb.unwrap().retention.unwrap_or(flags.clone());
            warnings(flags, &limits, knows_capacity).join("\n")
        };
        let none = of_flags(None, None);
        let week = of_flags(Some(WEEK), None);
        assert_eq!(texts(&week, "", true) + &texts(&none, "", true) + &texts(&none, "retention: {time: 3d}", true), "");
        assert!(texts(&none, "retention: {time: 0}", true).contains("no sample is ever deleted"));
        assert!(texts(&week, "retention: {size: 1GB}", true).contains("--storage.tsdb.retention.* flags are ignored"));
        assert!(texts(&week, "retention: {size: 1GB, percentage: 1}", true).contains("size is ignored"));
        assert!(texts(&week, "retention: {percentage: 1}", false).contains("has no effect"));
    }
}
