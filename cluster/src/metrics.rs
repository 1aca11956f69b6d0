//! The metrics of this crate. Where Prometheus has a WAL metric with the same meaning, its name is reused.

use pharos_model::metrics::{counter, counters, gauge, register};
use pharos_wal::metrics::LogMetrics;
use prometheus::{Gauge, Histogram, HistogramOpts, IntCounter, IntCounterVec, IntGauge, Registry};

/// All metrics of a node's groups and WAL. Clones share the same counters.
#[derive(Clone, Debug)]
pub struct Metrics {
    pub log: LogMetrics,
    pub raft: RaftMetrics,
    pub meta: MetaMetrics,
}

impl Metrics {
    /// Registers the metrics. Fails if `registry` already has metrics with these names.
    pub fn register(registry: &Registry) -> prometheus::Result<Self> {
        Ok(Self {
            log: LogMetrics::register(registry)?,
            raft: RaftMetrics::register(registry)?,
            meta: MetaMetrics::register(registry)?,
        })
    }
}

/// Raft metrics, summed over all groups of the node.
#[derive(Clone, Debug)]
pub struct RaftMetrics {
    pub groups: IntGauge,
    pub proposals: IntCounter,
    pub proposals_rejected: IntCounter,
    pub proposals_unknown: IntCounter,
    pub entries: IntCounter,
    pub queued_proposals: IntGauge,
    pub queued_bytes: IntGauge,
    pub proposal_seconds: Histogram,
    pub apply_seconds: Histogram,
    pub replayed_entries: IntCounter,
    pub checkpoints: IntCounter,
    pub checkpoints_failed: IntCounter,
    pub checkpoint_seconds: Histogram,
    pub snapshots_sent: IntCounter,
    pub snapshots_received: IntCounter,
    pub snapshots_failed: IntCounter,
    pub window_waits: IntCounter,
    pub no_quorum: IntCounter,
    pub transfers: IntCounter,
    pub damaged_dropped: IntCounter,
    pub diverged_saved: IntCounter,
    pub elections_blocked: IntGauge,
    pub peer_waits_expired: IntCounter,
    pub election_timeout_extension: Gauge,
    pub links_degraded: IntGauge,
    pub cpu_delay: Gauge,
    pub proposals_forwarded: IntCounter,
    pub read_indexes: IntCounter,
    pub read_points_unconfirmed: IntCounter,
    pub read_fallbacks: IntCounter,
    pub confirm_calls: IntCounter,
    pub commit_notices_held: IntCounter,
    pub resting_groups: IntGauge,
}

impl RaftMetrics {
    fn register(registry: &Registry) -> prometheus::Result<Self> {
        Ok(Self {
            groups: gauge(registry, "pharos_raft_groups", "Groups that this node is a member of.")?,
            proposals: counter(registry, "pharos_raft_proposals_total", "Commands accepted for proposal.")?,
            proposals_rejected: counter(
                registry,
                "pharos_raft_proposals_refused_total",
                "Commands that were certainly not written: overload, full disk, timeout in the queue.",
            )?,
            proposals_unknown: counter(
                registry,
                "pharos_raft_proposals_unknown_total",
                "Commands that were returned to the caller with an unknown outcome.",
            )?,
            entries: counter(registry, "pharos_raft_entries_total", "Entries proposed, each of one or more commands.")?,
            queued_proposals: gauge(
                registry,
                "pharos_raft_proposal_queue_length",
                "Commands that wait to join an entry.",
            )?,
            queued_bytes: gauge(registry, "pharos_raft_proposal_queue_bytes", "Bytes of waiting commands.")?,
            proposal_seconds: histogram(
                registry,
                "pharos_raft_entry_duration_seconds",
                "Time from proposing an entry until its results are available.",
            )?,
            apply_seconds: histogram(
                registry,
                "pharos_raft_apply_duration_seconds",
                "Time to apply one batch of committed entries.",
            )?,
            replayed_entries: counter(
                registry,
                "pharos_raft_replayed_entries_total",
                "Entries applied again when the node started.",
            )?,
            checkpoints: counter(registry, "pharos_raft_checkpoints_total", "Checkpoints of state machines.")?,
            checkpoints_failed: counter(
                registry,
                "pharos_raft_checkpoints_failed_total",
                "Checkpoints that failed; the WAL is retained.",
            )?,
            checkpoint_seconds: histogram(
                registry,
                "pharos_raft_checkpoint_duration_seconds",
                "Duration of checkpoints.",
            )?,
            snapshots_sent: counter(
                registry,
                "pharos_raft_snapshots_sent_total",
                "Raft snapshots sent to other nodes.",
            )?,
            snapshots_received: counter(
                registry,
                "pharos_raft_snapshots_received_total",
                "Raft snapshots received from other nodes.",
            )?,
            snapshots_failed: counter(
                registry,
                "pharos_raft_snapshots_failed_total",
                "Raft snapshots that could not be sent to another node.",
            )?,
            window_waits: counter(
                registry,
                "pharos_raft_append_window_waits_total",
                "Large appends that waited because 1 MiB was already in flight to the same node.",
            )?,
            no_quorum: counter(
                registry,
                "pharos_raft_no_quorum_total",
                "Requests to a group that failed early because no quorum of its voters was reachable.",
            )?,
            transfers: counter(
                registry,
                "pharos_raft_leader_transfers_total",
                "Leaderships transferred to another node.",
            )?,
            damaged_dropped: counter(
                registry,
                "pharos_raft_damaged_replicas_dropped_total",
                "Damaged replicas that were removed, to be copied again from other nodes.",
            )?,
            diverged_saved: counter(
                registry,
                "pharos_raft_diverged_replicas_saved_total",
                "Replicas against which the others agreed, and whose state was saved so that they can be rebuilt.",
            )?,
            elections_blocked: gauge(
                registry,
                "pharos_raft_elections_barred",
                "Groups in which this node does not stand for election, because it is not in contact with a quorum of the voters.",
            )?,
            peer_waits_expired: counter(
                registry,
                "pharos_raft_peer_waits_expired_total",
                "Times that a restarted replica stopped waiting for the election of a reachable peer that may have a longer Raft log.",
            )?,
            election_timeout_extension: register(
                registry,
                Gauge::new(
                    "pharos_raft_election_timeout_extension_seconds",
                    "The longest time that this node adds to an election timeout, because its disk or its link to the leader is slow.",
                )?,
            )?,
            links_degraded: gauge(
                registry,
                "pharos_raft_links_degraded",
                "Nodes to which this node's link is slow or lossy.",
            )?,
            cpu_delay: register(
                registry,
                Gauge::new(
                    "pharos_raft_cpu_delay_seconds",
                    "How long this node's tasks have repeatedly waited for a CPU in the last 30 seconds. The node extends its timeouts by about four times as much.",
                )?,
            )?,
            proposals_forwarded: counter(
                registry,
                "pharos_raft_proposals_forwarded_total",
                "Commands sent to leaders on other nodes.",
            )?,
            read_indexes: counter(
                registry,
                "pharos_raft_read_points_total",
                "Read indexes requested from this node as a leader.",
            )?,
            read_points_unconfirmed: counter(
                registry,
                "pharos_raft_read_points_unconfirmed_total",
                "Read indexes that no quorum of voters confirmed.",
            )?,
            read_fallbacks: counter(
                registry,
                "pharos_raft_read_fallbacks_total",
                "Read indexes that needed a search for the leader, because one call did not confirm them in time.",
            )?,
            resting_groups: gauge(
                registry,
                "pharos_raft_resting_groups",
                "Groups that this node leads and that need no heartbeats of their own, because all members are in contact and up to date.",
            )?,
            commit_notices_held: counter(
                registry,
                "pharos_raft_commit_notices_held_total",
                "Messages that would only have told a member the commit index, and were held until a read needs them.",
            )?,
            confirm_calls: counter(
                registry,
                "pharos_raft_confirm_calls_total",
                "Calls to voters that confirm read indexes, each for all groups that wait.",
            )?,
        })
    }
}

/// Metrics of the metadata, as far as this node has applied it.
#[derive(Clone, Debug)]
pub struct MetaMetrics {
    pub protocol: IntGauge,
    pub members: IntGauge,
    pub tombstones: IntGauge,
    pub moves: IntGauge,
    pub stop_leases: IntGauge,
    pub documents: IntGauge,
    pub document_bytes: IntGauge,
    pub silences: IntGauge,
    pub silence_bytes: IntGauge,
    pub registered_tenants: IntGauge,
    pub census_pending: IntGauge,
    pub partitions: IntGauge,
    pub eras: IntGauge,
    pub era_pending: IntGauge,
    pub commands: IntCounter,
    pub commands_rejected: IntCounter,
}

impl MetaMetrics {
    fn register(registry: &Registry) -> prometheus::Result<Self> {
        Ok(Self {
            protocol: gauge(
                registry,
                "pharos_cluster_protocol_version",
                "Protocol version in effect, the newest that every member supports.",
            )?,
            members: gauge(registry, "pharos_meta_members", "Members of the cluster that are not removed.")?,
            tombstones: gauge(registry, "pharos_meta_tombstones", "Members of the cluster that were removed.")?,
            moves: gauge(registry, "pharos_meta_moves", "Partitions with a replica that is being moved.")?,
            stop_leases: gauge(registry, "pharos_meta_stop_leases", "Nodes that have permission to stop.")?,
            documents: gauge(registry, "pharos_meta_documents", "Documents in the metadata.")?,
            document_bytes: gauge(registry, "pharos_meta_document_bytes", "Bytes of all kept versions of documents.")?,
            silences: gauge(registry, "pharos_meta_silences", "Silences in the metadata, including expired ones.")?,
            silence_bytes: gauge(registry, "pharos_meta_silence_bytes", "Bytes of all silences in the metadata.")?,
            registered_tenants: gauge(registry, "pharos_meta_registered_tenants", "Tenants in the tenant registry.")?,
            census_pending: gauge(
                registry,
                "pharos_meta_tenant_census_pending",
                "1 while the partitions must be searched for tenants that are not registered.",
            )?,
            partitions: gauge(registry, "pharos_meta_partitions", "Partitions of the newest era.")?,
            eras: gauge(
                registry,
                "pharos_meta_eras",
                "Eras of the cluster. Growing and spreading each add one, up to 256.",
            )?,
            era_pending: gauge(
                registry,
                "pharos_meta_era_pending",
                "1 while a change of the partitions is being prepared.",
            )?,
            commands: counter(registry, "pharos_meta_commands_total", "Commands applied to the metadata.")?,
            commands_rejected: counter(
                registry,
                "pharos_meta_commands_refused_total",
                "Commands that changed nothing: not allowed, over a limit, or at another version.",
            )?,
        })
    }
}

/// Metrics of the controller, recorded on whichever node runs it.
#[derive(Clone, Debug)]
pub struct ControllerMetrics {
    pub rounds: IntCounter,
    pub steps_deferred: IntCounter,
    pub diverged_groups: IntGauge,
    pub blocked_repairs: IntGauge,
    steps: IntCounterVec,
}

impl ControllerMetrics {
    /// Registers the metrics. Fails if `registry` already has metrics with these names.
    pub fn register(registry: &Registry) -> prometheus::Result<Self> {
        let help = "Steps of the controller, by kind and outcome.";
        Ok(Self {
            rounds: counter(
                registry,
                "pharos_controller_rounds_total",
                "Rounds in which this node was the controller.",
            )?,
            steps_deferred: counter(
                registry,
                "pharos_controller_steps_put_off_total",
                "Steps deferred to later rounds because too many were in flight.",
            )?,
            diverged_groups: gauge(
                registry,
                "pharos_controller_diverged_groups",
                "Groups whose replicas have applied different entries. Only the node that runs the controller counts them.",
            )?,
            blocked_repairs: gauge(
                registry,
                "pharos_controller_blocked_repairs",
                "Nodes that are down and whose replicas cannot be rebuilt. Only the node that runs the controller counts them.",
            )?,
            steps: counters(registry, "pharos_controller_steps_total", help, &["kind", "outcome"])?,
        })
    }

    /// Counts one step by its kind and outcome.
    pub fn count(&self, kind: &str, done: bool) {
        let outcome = if done { "done" } else { "not_done" };
        self.steps.with_label_values(&[kind, outcome]).inc();
    }
}

fn histogram(registry: &Registry, name: &str, help: &str) -> prometheus::Result<Histogram> {
    let buckets = prometheus::exponential_buckets(0.0001, 4.0, 10)?;
    register(registry, Histogram::with_opts(HistogramOpts::new(name, help).buckets(buckets))?)
}
