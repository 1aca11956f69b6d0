//! The features that nodes may use only once all members of the cluster understand them, with the protocol version that
//! introduced each. A test in `pharos-rpc` checks this table against `docs/format/wire.md`.

macro_rules! features {
    ($($(#[$doc:meta])* $feature:ident = $version:literal,)*) => {
        /// A message, a record or a rule that nodes of older protocol versions do not know.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Feature {
            $($(#[$doc])* $feature,)*
        }

        impl Feature {
            pub const ALL: &[Self] = &[$(Self::$feature),*];

            /// Returns the protocol version that introduced the feature.
            #[inline]
            pub const fn since(self) -> u32 {
                match self {
                    $(Self::$feature => $version,)*
                }
            }

            /// Returns whether a protocol version includes the feature.
            #[inline]
            pub const fn is_in(self, protocol: u32) -> bool {
                protocol >= self.since()
            }
        }
    };
}

features! {
    /// Nodes report their time.
    ClockReports = 2,
    /// Append records carry the settled time.
    TimedAppends = 2,
    /// A node that has no memory for a read reports a typed error instead of a message.
    MemoryErrors = 3,
    /// Raft snapshots may be larger than 4 GiB.
    LargeSnapshots = 3,
    /// The metadata stores silences.
    Silences = 4,
    /// The Alertmanagers of nodes exchange alerts and notification leases.
    NotificationLeases = 4,
    /// The Raft logs of partitions carry the state of rule groups.
    RuleRecords = 5,
    /// Nodes exchange digests of a rule group's alerts.
    AlertDigests = 5,
    /// Data files are compacted. An older leader would not recognize that a block is part of a compacted file.
    Compaction = 5,
    /// The Raft logs of partitions carry the positions of remote write destinations.
    RemoteWriteRecords = 6,
    /// The Raft log of a partition carries pushed metrics.
    PushedMetrics = 6,
    /// Partitions accumulate delta samples.
    Deltas = 6,
    /// Manifests list downsampled files.
    Downsampling = 6,
    /// A manifest pointer can skip versions.
    ManifestAdoption = 7,
    /// Manifests are written in format 2.
    ManifestFormat2 = 7,
    /// Leaders ship their WAL to the object store.
    WalShipping = 7,
    /// Replicas bound the groups that failed pushes create.
    BoundedPushFailures = 7,
    /// Nodes report the sizes of their data files.
    FileSizeReports = 7,
    /// Nodes report their memory and look up series, and append records carry a ceiling.
    MemoryGuard = 7,
    /// A deletion removes series from the heads.
    SeriesRemoval = 7,
    /// Partitions store late samples, samples at deleted times, and late exemplars.
    LateSamples = 7,
    /// The metadata stores the configuration of tenants.
    TenantConfigs = 7,
    /// The metadata stores backfill jobs.
    Backfills = 7,
    /// Tenants can be deleted.
    TenantDeletion = 7,
    /// Nodes exchange the health of alerting, and save each other's posted alerts.
    AlertingRequests = 7,
    /// Every node enforces `auth.yml`.
    Auth = 7,
    /// Every node knows the keys of `limits.yml` other than `series_limit`.
    ExtendedLimits = 7,
    /// The Raft logs of partitions carry the elections of HA pairs.
    HaElections = 7,
    /// Every node reads [extended](crate::TenantId::is_extended) tenant IDs.
    ExtendedTenantIds = 7,
    /// Workers accept a scope, and count series by label.
    ScopedReads = 7,
    /// Workers can run query fragments at a low priority.
    BackgroundFragments = 7,
    /// All nodes know `__tenant_id__`, and so agree on the owner of such a target.
    ScrapeTenants = 7,
    /// The tenant registry, the fence, eras and query nodes.
    Layouts = 7,
    /// Nodes respond to probes of their links.
    LinkProbes = 7,
    /// Nodes check each other's votes, to get read indexes in one round trip.
    VoteChecks = 7,
    /// Nodes accept several proposals in one call.
    ProposeMany = 7,
    /// Lost partitions can be restarted.
    PartitionRestarts = 7,
    /// Nodes report the memory of their alerts, and know `ruler_max_alerts_size_bytes`.
    AlertMemory = 8,
    /// The metadata stores Kubernetes objects.
    KubernetesObjects = 8,
    /// Nodes read format 2 of the alert history.
    AlertIdentities = 8,
    /// Every storage node declares its retention settings in the metadata.
    RetentionRecord = 8,
    /// Every node knows `claim_grants`, `bearer_token_file` and lists of audiences in `auth.yml`.
    ClaimGrants = 8,
    /// Every node knows the evaluation delay, and Mimir's other keys and template functions for tenants.
    MimirSettings = 8,
    /// The shipped WAL names the manifest versions that it relies on, and its own end. The store has receipts.
    ShippedWalFormat2 = 8,
    /// Partitions know which recorded deletions they have applied.
    DeletionMarks = 8,
    /// Eras can be cancelled, and deleted samples do not keep one from starting.
    EraCancellation = 8,
    /// Deltas carry IDs, by which partitions recognize retries.
    DeltaIds = 8,
    /// Every node applies `drop.yml`.
    DropRules = 8,
    /// The failover of an HA pair follows the progress of its servers.
    HaProgress = 8,
    /// The metadata stores the key that encrypts the tokens of Flight SQL logins.
    LoginKey = 8,
    /// Workers accept a scope whose tenants have different lookback limits.
    TenantLookbacks = 8,
    /// Partitions release ended series, and leave those with a staleness marker out of their series limit.
    EndedSeries = 8,
    /// The metadata stores the leases that permit nodes to stop, and nodes report that they are stopping.
    StopLeases = 8,
    /// Every node serves the views of `views.yml`.
    Views = 8,
    /// Nodes report the bytes of each metric in their data files.
    StoredBytes = 8,
    /// Append records store their values as decimals.
    DecimalValues = 8,
    /// The Raft log of a partition names the objects of its shipped WAL.
    ChainLedger = 9,
    /// A compaction may divide its output into shards.
    FileShards = 9,
    /// Nodes report the progress of their replicas, and read them without a read index on request.
    UnconfirmedReads = 9,
    /// A member may move to an address that is recorded for another one.
    AddressExchange = 9,
    /// Every leader forgets the progress of an import when it removes its samples.
    ImportProgress = 9,
    /// Imports write downsampled files that never had a raw file.
    DownsampledImports = 9,
    /// Storage nodes compare their inputs.
    InputComparison = 9,
    /// Nodes read the kinds and cloud credentials of sources in `views.yml`, and the conditions of blocked queries.
    QuerySettings = 9,
    /// Leaders respond to knocks, and nodes exchange the alerts of an emergency evaluation.
    EmergencyEvaluation = 9,
    /// The Raft log of a partition lists the live series of its scrape targets.
    SeriesLists = 9,
    /// One message carries the heartbeats of all groups that a node leads.
    SharedHeartbeats = 9,
    /// Downsampled files are merged after their raw files have expired.
    DownsampledMerges = 9,
    /// Every leader keeps the summary of its data files free of deleted series, and deletes it with its tenant.
    FileSummaries = 9,
    /// One request runs a query fragment, and the requests of a query share their read indexes on each worker.
    SingleRequestFragments = 9,
    /// A reader checks the votes of any quorum itself, and not only those of a pair.
    QuorumVoteChecks = 9,
    /// Series can be created without samples, and replicas apply all records of a scrape together.
    WholeScrapes = 10,
    /// The Raft log of a tenant's home partition follows the progress of its sources.
    SourceProgress = 10,
    /// A node announces the scrapes that it fails for lack of memory or CPU, before it stores them.
    StarvedTargets = 10,
    /// Replicas compare a running hash of the entries that they have applied.
    LogHashes = 10,
    /// The progress of a backfill lists the periods that it has skipped.
    SkippedBackfillPeriods = 10,
    /// Leaders replace stored samples, backfill jobs have modes, and the metadata records the age of recording rules.
    ReplacedSamples = 10,
    /// Manifests record what has expired, in format 3.
    ExpiryRecords = 10,
    /// The fragments of rules read downsampled data where raw samples have expired.
    RawFirstResolution = 10,
    /// Queries estimate the samples that downsampled files omit.
    Estimates = 10,
    /// Leaders import the native histograms of downsampled blocks, which earlier releases skip.
    ImportedHistograms = 10,
    /// Workers report an outdated layout, an unreadable replica and a request that can never fit as typed failures.
    TypedFailures = 10,
    /// Workers report how many of the samples in the windows of a fragment they have read only once.
    ReusedSamples = 10,
    /// The metadata stores cells, and the controller keeps the replicas of a partition in one.
    Cells = 10,
    /// Workers join their series with rows that the plan carries.
    BroadcastJoins = 10,
    /// One request probes and runs all small fragments that a query has for a worker.
    SmallFragments = 10,
    /// Sources record the names of rules that they push, and backfill jobs name what they remove or leave wrong.
    RepairEvidence = 11,
}
