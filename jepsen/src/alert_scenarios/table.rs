//! The table of troubles, and the alerts that each must trigger.

use std::time::Duration;

use http::StatusCode;

use super::cause::{Cause, RULE_FILE};
use super::load::Load;
use crate::env::damage::Files;
use crate::env::node::Clock;
use crate::nemesis::partition::Shape;
use crate::nemesis::schedule::Detail;
use crate::nemesis::{Extent, Fault};

#[derive(Debug)]
pub struct Trouble {
    pub name: &'static str,
    pub about: &'static str,
    pub alerts: &'static [&'static str],
    pub(super) nodes: usize,
    /// The additional flags with which the nodes are started.
    pub(super) flags: &'static [&'static str],
    pub(super) config: &'static str,
    /// The client load during the whole run.
    pub(super) work: Load,
    pub(super) cause: Cause,
    /// The additional client load while the trouble lasts.
    pub(super) load: Option<Load>,
    /// The seconds to which the observer shortens one minute in the alerts. It is more than 1 where nodes retry only
    /// after a long backoff.
    pub(super) minute_seconds: u64,
    /// The initial part of the trouble in which no alert is expected yet.
    pub(super) unnoticed: Duration,
}

const CLUSTER: Trouble = Trouble {
    name: "",
    about: "",
    alerts: &[],
    nodes: 3,
    flags: &[],
    config: "global: {}",
    work: Load::Steady,
    cause: Cause::Load,
    load: None,
    minute_seconds: 1,
    unnoticed: Duration::ZERO,
};
const ALONE: Trouble = Trouble { nodes: 1, ..CLUSTER };

const SCRAPES: &str = "scrape_configs: [{job_name: a, scrape_interval: 1s, static_configs: [{targets: ['SERVICE']}]}]";
const REMOTE_WRITE: &str = "remote_write: [{url: 'http://SERVICE/write', queue_config: {batch_send_deadline: 1s}}]";
/// A configuration in which blocks are sealed without waiting for out-of-order samples.
const IN_ORDER: &str = "storage: {tsdb: {out_of_order_time_window: 0s}}";
const RULES: &str = "rule_files: [../n1/rules.yml]";

const fn fault(fault: Fault) -> Cause {
    Cause::Fault(fault, Detail::None)
}

pub const TROUBLES: &[Trouble] = &[
    Trouble {
        name: "kill",
        about: "a node is killed",
        alerts: &["PharosDown"],
        cause: fault(Fault::Kill(Extent::One)),
        ..CLUSTER
    },
    Trouble {
        name: "pause",
        about: "a node is paused",
        alerts: &["PharosDown"],
        cause: fault(Fault::Pause(Extent::One)),
        ..CLUSTER
    },
    Trouble {
        name: "restarts",
        about: "a node is killed and started three times",
        alerts: &["PharosRestarting"],
        cause: Cause::Restarts(3),
        ..ALONE
    },
    Trouble {
        name: "bad-config",
        about: "a node reloads a configuration with an error",
        alerts: &["PharosConfigReloadFailed"],
        cause: Cause::Rewrite("prometheus.yml", "global: {scrape_interval: often}"),
        ..ALONE
    },
    Trouble {
        name: "other-config",
        about: "one node reloads a different configuration",
        alerts: &["PharosConfigDiffers"],
        cause: Cause::Rewrite("prometheus.yml", "global: {scrape_interval: 7s}"),
        ..CLUSTER
    },
    Trouble {
        name: "clock",
        about: "a node's clock is an hour behind",
        alerts: &["PharosClockWrong"],
        cause: Cause::Fault(Fault::Clock(Extent::One), Detail::Clock(Clock::Off(-3600))),
        ..CLUSTER
    },
    Trouble {
        name: "few-descriptors",
        about: "a node is close to its limit of open files",
        alerts: &["PharosFewFileDescriptors"],
        cause: Cause::FewDescriptors,
        ..CLUSTER
    },
    Trouble {
        name: "cut-off",
        about: "a node is isolated from all others in both directions",
        alerts: &["PharosNoMajority", "PharosNodesCannotConnect"],
        cause: Cause::Fault(Fault::Partition, Detail::Cut(Shape::Alone)),
        ..CLUSTER
    },
    Trouble {
        name: "slow-copies",
        about: "a node joins, and is sent its replicas far too slowly",
        alerts: &["PharosReplicasStuck"],
        flags: &["--cluster.snapshot-rate=10B"],
        cause: Cause::Join,
        ..CLUSTER
    },
    Trouble {
        name: "expired-certificate",
        about: "a node is started with an expired certificate",
        alerts: &["PharosCertificateExpires"],
        cause: fault(Fault::Certificate),
        ..CLUSTER
    },
    Trouble {
        name: "bad-certificate",
        about: "a node's certificate is replaced by an invalid file",
        alerts: &["PharosCertificateReloadFailed"],
        cause: Cause::Rewrite("cluster.pem", "no certificate"),
        ..CLUSTER
    },
    Trouble {
        name: "disk-full",
        about: "a node's disk has no room left",
        alerts: &["PharosDiskNearlyFull", "PharosCheckpointsFailing"],
        cause: fault(Fault::DiskFull),
        minute_seconds: 3,
        ..CLUSTER
    },
    Trouble {
        name: "full-restart",
        about: "a node is started with a full disk",
        alerts: &["PharosDiskNearlyFull", "PharosCheckpointsFailing"],
        cause: fault(Fault::FullRestart),
        minute_seconds: 3,
        ..CLUSTER
    },
    Trouble {
        name: "log-full",
        about: "the disk of a single node is full, and writes use up its WAL",
        alerts: &["PharosLogStalled", "PharosScrapesNotStored"],
        config: SCRAPES,
        cause: fault(Fault::DiskFull),
        load: Some(Load::Flood(4)),
        ..ALONE
    },
    Trouble {
        name: "disk-refuses",
        about: "every write to a node's files fails",
        alerts: &["PharosLogStalled"],
        cause: Cause::DiskRefuses,
        ..CLUSTER
    },
    Trouble {
        name: "damaged-log",
        about: "a byte of a node's WAL changes",
        alerts: &["PharosLogDamaged"],
        cause: Cause::Damage(Files::Log),
        ..CLUSTER
    },
    Trouble {
        name: "damaged-log-again",
        about: "the same at two starts in a row",
        alerts: &["PharosLogDamaged"],
        cause: Cause::DamageAgain(Files::Log),
        ..CLUSTER
    },
    Trouble {
        name: "damaged-checkpoints",
        about: "a byte of a node's checkpoints changes",
        alerts: &["PharosDataDamaged"],
        cause: Cause::Damage(Files::Checkpoints),
        ..CLUSTER
    },
    Trouble {
        name: "damaged-checkpoints-again",
        about: "the same at two starts in a row",
        alerts: &["PharosDataDamaged"],
        cause: Cause::DamageAgain(Files::Checkpoints),
        ..CLUSTER
    },
    Trouble {
        name: "undeletable",
        about: "objects cannot be deleted",
        alerts: &["PharosObjectStoreFailing"],
        work: Load::Hurried,
        cause: fault(Fault::Undeletable),
        config: IN_ORDER,
        ..CLUSTER
    },
    Trouble {
        name: "store-full",
        about: "the object store has no room left",
        alerts: &["PharosObjectStoreFailing", "PharosSealingFailing", "PharosStorageWorkStalled"],
        work: Load::Hurried,
        cause: Cause::StoreFull,
        config: IN_ORDER,
        ..CLUSTER
    },
    Trouble {
        name: "store-away",
        about: "the object store can be neither read nor written",
        alerts: &["PharosObjectStoreFailing", "PharosSealingFailing", "PharosStorageWorkStalled"],
        work: Load::Hurried,
        cause: Cause::StoreDown,
        config: IN_ORDER,
        ..CLUSTER
    },
    Trouble {
        name: "unshipped",
        about: "the object store is unavailable while the WAL is being shipped",
        alerts: &["PharosShippingBehind"],
        flags: &["--object-store.ship-interval=1s"],
        // Nothing is sealed, because failed deletions would still be backing off minutes after so long an outage.
        work: Load::Steady,
        cause: Cause::StoreDown,
        unnoticed: Duration::from_secs(180),
        ..CLUSTER
    },
    Trouble {
        name: "overload",
        about: "many large writes come to a node with a slow disk",
        alerts: &["PharosOverloaded"],
        cause: Cause::Fault(Fault::SlowDisk, Detail::BytesPerSecond(256 << 10)),
        load: Some(Load::Flood(100)),
        // Writes are rejected after waiting for 30 s, and all at once, so the errors come in bursts.
        minute_seconds: 7,
        unnoticed: Duration::from_secs(60),
        ..ALONE
    },
    Trouble {
        name: "late-samples",
        about: "a sender writes samples that are a day old",
        alerts: &["PharosWritesRefused"],
        load: Some(Load::Late),
        ..ALONE
    },
    Trouble {
        name: "many-series",
        about: "a sender exceeds the series limit",
        alerts: &["PharosSeriesLimitReached"],
        flags: &["--storage.series-limit=50"],
        load: Some(Load::NewSeries),
        ..CLUSTER
    },
    Trouble {
        name: "series-explosion",
        about: "a sender creates more series than fit into memory",
        alerts: &["PharosNewSeriesRefused"],
        flags: &["--storage.head.max-memory=2MB"],
        load: Some(Load::NewSeries),
        unnoticed: Duration::from_secs(30),
        ..CLUSTER
    },
    Trouble {
        name: "destination-away",
        about: "the remote-write destination is down",
        alerts: &["PharosRemoteWriteBehind"],
        config: REMOTE_WRITE,

        cause: Cause::ServiceDown,
        unnoticed: Duration::from_secs(300),
        ..CLUSTER
    },
    Trouble {
        name: "destination-refuses",
        about: "the remote-write destination responds with 401",
        alerts: &["PharosRemoteWriteRefused"],
        config: REMOTE_WRITE,
        cause: Cause::ServiceResponds(StatusCode::UNAUTHORIZED),
        ..CLUSTER
    },
    Trouble {
        name: "discovery-away",
        about: "an HTTP service discovery endpoint is down",
        alerts: &["PharosDiscoveryFailing"],
        config: "scrape_configs: [{job_name: a, http_sd_configs: [{url: 'http://SERVICE/', refresh_interval: 1s}]}]",
        cause: Cause::ServiceDown,
        ..ALONE
    },
    Trouble {
        name: "consul-away",
        about: "the configured Consul server is unreachable",
        alerts: &["PharosDiscoveryFailing"],
        cause: Cause::Rewrite(
            "prometheus.yml",
            "scrape_configs: [{job_name: a, consul_sd_configs: [{server: '127.0.0.1:1', refresh_interval: 1s}]}]",
        ),
        ..ALONE
    },
    Trouble {
        name: "bad-targets-file",
        about: "a targets file has invalid content",
        alerts: &["PharosDiscoveryFailing"],
        cause: Cause::Rewrite(
            "prometheus.yml",
            "scrape_configs: [{job_name: a, file_sd_configs: [{files: [rules.yml], refresh_interval: 1s}]}]",
        ),
        ..ALONE
    },
    Trouble {
        name: "many-queries",
        about: "expensive queries exceed the concurrency limit",
        alerts: &["PharosQueriesWait"],
        flags: &["--query.max-concurrency=1"],
        load: Some(Load::Queries(4)),
        ..ALONE
    },
    Trouble {
        name: "large-queries",
        about: "queries exceed their memory limit",
        alerts: &["PharosQueriesLackMemory"],
        flags: &["--query.max-total-memory=4MB"],
        load: Some(Load::Queries(1)),
        ..ALONE
    },
    Trouble {
        name: "failing-rule",
        about: "a rule fails on many-to-many matching",
        alerts: &["PharosRulesFailing"],
        config: RULES,
        cause: Cause::Rewrite(
            RULE_FILE,
            "groups: [{name: a, interval: 1s, rules: [{record: a, expr: jepsen_steady + on () jepsen_steady}]}]",
        ),
        ..ALONE
    },
    Trouble {
        name: "slow-rule",
        about: "a rule takes longer than its interval",
        alerts: &["PharosRulesLate"],
        config: RULES,
        cause: Cause::Rewrite(
            RULE_FILE,
            "groups: [{name: a, interval: 10ms, rules: [{record: a, expr: 'sum_over_time(vector(time())[3d:1s])'}]}]",
        ),
        ..ALONE
    },
    Trouble {
        name: "receiver-away",
        about: "the receiver of notifications is down",
        alerts: &["PharosNotificationsFailing"],
        config: RULES,
        cause: Cause::ServiceDown,
        minute_seconds: 3,
        ..CLUSTER
    },
    Trouble {
        name: "alertmanager-away",
        about: "an external Alertmanager is down",
        alerts: &["PharosAlertsDropped"],
        config: "rule_files: [rules.yml]\nalerting: {alertmanagers: [{static_configs: [{targets: ['SERVICE']}]}]}",
        cause: Cause::ServiceDown,
        ..ALONE
    },
    Trouble {
        name: "bad-alertmanager-config",
        about: "a node reloads an alertmanager.yml with an error",
        alerts: &["PharosAlertmanagerConfigReloadFailed"],
        cause: Cause::Rewrite("alertmanager.yml", "route: {receiver: nobody}"),
        ..ALONE
    },
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_alert_has_a_trouble_or_a_reason_why_not() {
        let rules = include_str!("../../../deploy/pharos-alerts.yml").lines();
        let shipped: BTreeSet<_> = rules.filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
        let caused: BTreeSet<_> = TROUBLES.iter().flat_map(|trouble| trouble.alerts).copied().collect();
        let rows = include_str!("../../README.md").lines().filter(|line| line.starts_with("| `Pharos"));
        let excused: BTreeSet<_> = rows.filter_map(|row| row.split('`').nth(1)).collect();
        assert_eq!(&caused | &excused, shipped);
        assert_eq!(&caused & &excused, BTreeSet::new());
    }
}
