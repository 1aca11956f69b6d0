//! The table of flags: names, kinds, defaults, help, and what each means to this version.

use super::alertmanager;

/// How a flag's text is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Any text; `&str` names it in the help.
    Text(&'static str),
    Repeated(&'static str),
    Bool,
}

/// What the flag means to this version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    Used,
    /// Taken so that an existing command line starts, with a warning that it does nothing here.
    Ignored(&'static str),
    /// The old name of another flag: counts where that one is not given.
    OldNameOf(&'static str),
    /// Belongs to Prometheus' agent, which this is not.
    Agent,
}

/// One row of the table.
#[derive(Clone, Copy, Debug)]
pub(super) struct Flag {
    pub(super) name: &'static str,
    pub(super) alias: Option<&'static str>,
    pub(super) kind: Kind,
    pub(super) default: &'static str,
    pub(super) effect: Effect,
    pub(super) help: &'static str,
}

impl Flag {
    /// For the help and the manual. Empty where it depends on other flags: the flag's own help says how.
    pub(super) fn shown_default(&self) -> &'static str {
        if self.name == DOWNSAMPLING { "" } else { self.default }
    }
}

pub(super) const fn text(name: &'static str, value: &'static str, default: &'static str, help: &'static str) -> Flag {
    Flag { name, alias: None, kind: Kind::Text(value), default, effect: Effect::Used, help }
}

pub(super) const fn switch(name: &'static str, help: &'static str) -> Flag {
    Flag { name, alias: None, kind: Kind::Bool, default: "false", effect: Effect::Used, help }
}

pub(super) const fn ignored(name: &'static str, default: &'static str, reason: &'static str) -> Flag {
    Flag { name, alias: None, kind: Kind::Text("VALUE"), default, effect: Effect::Ignored(reason), help: "" }
}

const fn old_name(name: &'static str, new: &'static str) -> Flag {
    Flag { name, alias: None, kind: Kind::Text("VALUE"), default: "", effect: Effect::OldNameOf(new), help: "" }
}

const fn agent(name: &'static str) -> Flag {
    Flag { name, alias: None, kind: Kind::Text("VALUE"), default: "", effect: Effect::Agent, help: "" }
}

const fn agent_switch(name: &'static str) -> Flag {
    Flag { name, alias: None, kind: Kind::Bool, default: "false", effect: Effect::Agent, help: "" }
}

pub(super) const fn ignored_switch(name: &'static str, default: &'static str, reason: &'static str) -> Flag {
    Flag { name, alias: None, kind: Kind::Bool, default, effect: Effect::Ignored(reason), help: "" }
}

pub(super) const DELETE_DELAY: &str = "object-store.delete-delay";
pub(super) const DOWNSAMPLING: &str = "storage.downsampling";
pub(super) const RETENTION_TIME: &str = "storage.tsdb.retention.time";
/// Turns Prometheus into an agent.
pub(super) const AGENT: &str = "agent";
pub(super) const GO_ONLY: &str = "it tunes the Go runtime, and there is none here";
pub(super) const NO_SEARCH: &str = "the search API is not served";
const NO_UI_SETTING: &str = "console templates are not served";
pub(super) const OWN_STORAGE: &str = "the storage engine has no such setting";

/// Every flag of `pharos server`, in the order of the help.
pub(super) const FLAGS: &[Flag] = &[
    text("config.file", "FILE", "prometheus.yml", "Prometheus configuration file."),
    switch(
        "config.auto-reload",
        "Reload the configuration when it has changed, or files that it takes jobs and rules from.",
    ),
    text("config.auto-reload-interval", "DURATION", "30s", "How often --config.auto-reload looks."),
    Flag {
        kind: Kind::Repeated("HOST:PORT"),
        ..text(
            "web.listen-address",
            "",
            "0.0.0.0:9090",
            "Address to serve the API, the pages and telemetry on. Repeatable.",
        )
    },
    text(
        "web.config.file",
        "FILE",
        "",
        "File with TLS, passwords (bcrypt), headers and a rate limit for everything that is served here, in the format of Prometheus; \
         read again for each connection and request.",
    ),
    switch(
        "web.open-health-checks",
        "Answer /-/healthy and /-/ready without the password of --web.config.file, for load balancers that have none.",
    ),
    text(
        "web.read-timeout",
        "DURATION",
        "5m",
        "Maximum time to read a request, maximum idle time of a connection, and maximum time in which a client reads nothing of its answer.",
    ),
    text("web.max-connections", "N", "512", "Maximum number of simultaneous connections over all listeners."),
    text(
        "web.shutdown-delay",
        "DURATION",
        "0s",
        "How long a node that is told to stop still answers, while /-/ready says that it is not ready: the time that load balancers need to notice. A second signal stops it at once.",
    ),
    text(
        "web.external-url",
        "URL",
        "",
        "The URL under which the node is reachable from outside, if it is not its own address.",
    ),
    text("web.route-prefix", "PATH", "", "Prefix of all internal routes. Defaults to the path of --web.external-url."),
    switch("web.enable-lifecycle", "Enable reload and shutdown by HTTP request."),
    switch("web.enable-admin-api", "Enable the API for admin control actions."),
    Flag {
        default: "true",
        ..switch(
            "web.enable-remote-write-receiver",
            "Accept remote write requests. On unless --no-web.enable-remote-write-receiver is given.",
        )
    },
    Flag {
        default: "true",
        ..switch(
            "web.enable-otlp-receiver",
            "Accept OpenTelemetry's metrics. On unless --no-web.enable-otlp-receiver is given.",
        )
    },
    switch("web.enable-pushgateway", "Accept metrics that batch jobs push, below /pushgateway."),
    text("web.page-title", "TITLE", "Pharos", "Document title of the pages."),
    text("web.cors.origin", "REGEX", ".*", "Origins allowed to read answers from a browser, fully anchored."),
    Flag {
        alias: Some("storage.tsdb.path"),
        ..text(
            "storage.path",
            "DIR",
            "data/",
            "Folder for the write-ahead log, the newest hours of samples and, by default, the data files.",
        )
    },
    text(
        "object-store",
        "URL",
        "",
        "Where data files live: file:///DIR, or s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX with the usual AWS_*, GOOGLE_* or AZURE_* environment. Default: inside --storage.path.",
    ),
    text(
        "storage.cache.size",
        "BYTES",
        "",
        "Disk inside --storage.path for indexes and pages of a bucket; 0 turns that off. Default: a tenth of what is free, at most 10GB.",
    ),
    text(
        DELETE_DELAY,
        "DURATION",
        "",
        "How long data files stay after they were compacted, deleted or fell out of retention. More than --query.timeout, for queries may still read them. Default: 15m, or 5m more than --query.timeout where that is longer.",
    ),
    text(
        RETENTION_TIME,
        "DURATION",
        "",
        "How long to keep samples, such as 90d. Default 15d unless a size is given; 0 counts as not given. Not used beside storage.tsdb.retention of the configuration.",
    ),
    text(
        "storage.tsdb.retention.size",
        "BYTES",
        "",
        "Maximum size of data files, heads and log together, such as 512GB; units B, KB, MB, GB, TB, PB, EB, base 1024; 0 is no limit. Not used beside storage.tsdb.retention of the configuration.",
    ),
    text(
        "storage.seal-interval",
        "DURATION",
        "2h",
        "Time range of a data file when samples move there from memory, as of Prometheus' blocks.",
    ),
    switch(
        DOWNSAMPLING,
        "Make copies of compacted data files with a sample for each 5 minutes and for each hour, for queries of long times. On with a bucket, unless there is a retention by size.",
    ),
    text(
        "storage.retention.resolution-5m",
        "DURATION",
        "",
        "How long to keep the copies with a sample for each 5 minutes. Default, and at least: as long as all samples.",
    ),
    text(
        "storage.retention.resolution-1h",
        "DURATION",
        "",
        "How long to keep the copies with a sample for each hour. Default, and at least: as long as all samples.",
    ),
    text(
        "storage.checkpoint-interval",
        "DURATION",
        "2m",
        "Maximum time of samples to replay from the write-ahead log after a crash.",
    ),
    text(
        "storage.series-limit",
        "N",
        "0",
        "Maximum number of active series of a tenant in one partition; 0 is no limit.",
    ),
    text(
        "cluster.partitions",
        "N",
        "24",
        "Number of partitions of a new cluster, about 8 for each node that it may grow to. Cannot be changed later.",
    ),
    text("cluster.name", "NAME", "", "Name of the cluster, the same on all of its nodes."),
    text(
        "cluster.listen-address",
        "HOST:PORT",
        "",
        "Address to listen on for other nodes. Without it the node is a cluster of one.",
    ),
    text(
        "cluster.advertise-address",
        "HOST:PORT",
        "",
        "Address at which other nodes reach this one. Default: --cluster.listen-address, if that names a host.",
    ),
    Flag {
        kind: Kind::Repeated("HOST:PORT,..."),
        ..text(
            "cluster.initial-nodes",
            "",
            "",
            "Advertised addresses of the nodes that create a cluster together: the same list, in the same order, on each of them.",
        )
    },
    Flag {
        kind: Kind::Repeated("HOST:PORT,..."),
        ..text(
            "cluster.join",
            "",
            "",
            "Advertised addresses of nodes of a running cluster that this one is to join. \
             Given beside --cluster.initial-nodes, it is for nodes that are not on that list.",
        )
    },
    text("cluster.zone", "ZONE", "", "Zone of the node; replicas of a partition are kept in different zones."),
    text(
        "cluster.tls-cert-file",
        "FILE",
        "",
        "Certificate (PEM) for connections between nodes; names the advertised host.",
    ),
    text("cluster.tls-key-file", "FILE", "", "Key (PEM) of the certificate."),
    text("cluster.tls-ca-file", "FILE", "", "Authorities (PEM) that sign the certificates of the cluster's nodes."),
    text(
        "cluster.gossip-secret-file",
        "FILE",
        "",
        "File with keys that encrypt gossip between nodes, one per line, 32 characters or more. The first one encrypts, all of them decrypt. The same file on all nodes, needed with TLS; read again with the configuration.",
    ),
    text(
        "cluster.snapshot-rate",
        "BYTES",
        "100MB",
        "Maximum bytes per second of all copies of replicas that the node sends to others; units as retention.size; 0 is no limit.",
    ),
    switch(
        "cluster.allow-plaintext",
        "Talk to nodes on other machines without TLS: whoever reaches the port can read and write everything.",
    ),
    text(
        "storage.remote.read-sample-limit",
        "N",
        "50000000",
        "Most samples that a remote read query may return in one message; streamed answers have no such limit. 0 means no limit.",
    ),
    text(
        "storage.remote.read-concurrent-limit",
        "N",
        "10",
        "Most remote read requests answered concurrently; others wait. 0 means no limit.",
    ),
    text(
        "storage.remote.read-max-bytes-in-frame",
        "BYTES",
        "1048576",
        "Size at which a frame of a streamed remote read answer is closed.",
    ),
    text("query.lookback-delta", "DURATION", "5m", "How far back an instant selector looks for a sample."),
    text(
        "query.resolution",
        "RESOLUTION",
        "auto",
        "Which data files queries of the API read that do not say it: raw ones with all samples; auto, downsampled ones where the answer is the same; step, those that fit the step and the ranges, with answers that are near; 5m or 1h, up to this resolution.",
    ),
    text("query.timeout", "DURATION", "2m", "Maximum time of a query before it is aborted."),
    text("query.max-concurrency", "N", "20", "Maximum number of queries executed concurrently."),
    text(
        "query.max-store-bytes",
        "BYTES",
        "0",
        "Maximum number of bytes that a single query may read from the object store on each node, such as 10GB; 0 is no limit.",
    ),
    text("query.max-samples", "N", "50000000", "Maximum number of samples that a single query may hold in memory."),
    text(
        "query.results-cache.bytes",
        "BYTES",
        "32MB",
        "Memory for cached results of range queries, so that a refreshed dashboard computes only its newest steps; units as retention.size; 0 turns the cache off.",
    ),
    text("query.max-memory", "BYTES", "1GB", "Maximum memory of one query; units as retention.size."),
    text(
        "query.max-total-memory",
        "BYTES",
        "",
        "Maximum memory of all queries, lookups of labels and series, and cached results together, such as 4GB. One of them may use half of it; if it is in use, others wait up to 15 s. Default: half of the memory of the machine or its control group, up to three quarters if --query.max-memory asks for it.",
    ),
    text(
        "rules.alert.for-outage-tolerance",
        "DURATION",
        "1h",
        "Maximum time without evaluations after which pending and firing alerts keep their state.",
    ),
    text(
        "rules.alert.for-grace-period",
        "DURATION",
        "10m",
        "Minimum time that an alert is pending after an outage; one that was pending with a shorter `for` starts again.",
    ),
    text(
        "rules.max-concurrent-evals",
        "N",
        "4",
        "Maximum number of rules that are evaluated beside others of their groups with --enable-feature=concurrent-rule-eval; each takes one of --query.max-concurrency.",
    ),
    text(
        "rules.alert.resend-delay",
        "DURATION",
        "1m",
        "Minimum time before a firing alert is sent to an Alertmanager again.",
    ),
    text(
        "alertmanager.notification-queue-capacity",
        "N",
        "10000",
        "Maximum number of alerts that wait for one Alertmanager; the oldest are dropped for newer ones.",
    ),
    text(
        "alertmanager.notification-batch-size",
        "N",
        "256",
        "Maximum number of alerts in one request to an Alertmanager.",
    ),
    Flag {
        default: "true",
        ..switch(
            "alertmanager.drain-notification-queue-on-shutdown",
            "Send waiting alerts before the node stops, for 10 s at most. On unless the --no- form is given.",
        )
    },
    text(
        alertmanager::CONFIG_FILE,
        "FILE",
        "",
        "Alertmanager configuration file. Without it, this cluster sends no notifications itself.",
    ),
    text(
        alertmanager::RETENTION,
        "DURATION",
        "120h",
        "How long silences are kept after their end, and the log of notifications; samples have --storage.tsdb.retention.time.",
    ),
    text(alertmanager::ALERTS_GC_INTERVAL, "DURATION", "30m", "How often alerts that are over are removed."),
    text(
        alertmanager::ALERTS_PER_NAME,
        "N",
        "0",
        "Maximum number of alerts with one alertname that may be posted and fire; 0 is no limit.",
    ),
    text(alertmanager::SILENCES_MAX, "N", "0", "Maximum number of silences, including expired ones; 0 is no limit."),
    text(alertmanager::SILENCE_BYTES_MAX, "N", "0", "Maximum size of one silence in bytes; 0 is no limit."),
    switch(alertmanager::SILENCES_LOGGED, "Log each change of a silence."),
    text(
        alertmanager::SETTLE_TIMEOUT,
        "DURATION",
        "1m",
        "Maximum time that a starting node waits for other nodes before it sends notifications.",
    ),
    Flag {
        kind: Kind::Repeated("FEATURE,..."),
        ..text(
            "enable-feature",
            "",
            "",
            "Comma separated feature names: promql-experimental-functions, promql-binop-fill-modifiers, \
             promql-delayed-name-removal, type-and-unit-labels, use-start-timestamps, st-storage, \
             created-timestamp-zero-ingestion, extra-scrape-metrics, openmetrics2, otlp-native-delta-ingestion, concurrent-rule-eval; \
             of the Alertmanager utf8-strict-mode, classic-mode.",
        )
    },
    text(
        "log.level",
        "LEVEL",
        "info",
        "Only log messages of this severity or above: debug, info, warn, error. runtime.log_level of the configuration wins.",
    ),
    text("log.format", "FORMAT", "logfmt", "Output format of log messages: logfmt, json."),
    ignored_switch("auto-gomaxprocs", "true", GO_ONLY),
    ignored_switch("auto-gomemlimit", "true", GO_ONLY),
    ignored("auto-gomemlimit.ratio", "0.9", GO_ONLY),
    ignored("auto-gomemlimit.refresh-interval", "0s", GO_ONLY),
    ignored("web.max-notifications-subscribers", "16", "live notifications are not served yet"),
    ignored("web.user-assets", "", NO_UI_SETTING),
    ignored("web.console.templates", "consoles", NO_UI_SETTING),
    ignored("web.console.libraries", "console_libraries", NO_UI_SETTING),
    ignored("web.search.max-limit", "10000", NO_SEARCH),
    ignored("scrape.timestamp-tolerance", "2ms", "timestamps are aligned to the interval within 2 ms, always"),
    ignored_switch("scrape.adjust-timestamps", "true", "timestamps are aligned to the interval within 2 ms, always"),
    ignored("scrape.discovery-reload-interval", "5s", "discovery is followed at once, bounded by a fixed pause"),
    ignored("scrape.name-escaping-scheme", "", "use metric_name_escaping_scheme in the configuration file"),
    Flag {
        kind: Kind::Repeated("MESSAGE"),
        ..ignored(
            "web.remote-write-receiver.accepted-protobuf-messages",
            "prometheus.WriteRequest, io.prometheus.write.v2.Request",
            "both messages are accepted, always",
        )
    },
    ignored_switch("storage.tsdb.no-lockfile", "false", "the data folder is always locked"),
    ignored_switch("storage.tsdb.allow-overlapping-blocks", "true", OWN_STORAGE),
    ignored_switch("storage.tsdb.allow-overlapping-compaction", "true", OWN_STORAGE),
    ignored("storage.tsdb.delayed-compaction.max-percent", "10", OWN_STORAGE),
    ignored_switch("storage.tsdb.wal-compression", "true", OWN_STORAGE),
    ignored("storage.tsdb.wal-compression-type", "snappy", OWN_STORAGE),
    ignored("storage.tsdb.wal-segment-size", "", OWN_STORAGE),
    ignored("storage.tsdb.head-chunks-write-queue-size", "0", OWN_STORAGE),
    ignored("storage.tsdb.min-block-duration", "2h", "use --storage.seal-interval"),
    ignored(
        "storage.tsdb.max-block-duration",
        "",
        "data files cover at most a tenth of the retention time, as blocks do",
    ),
    ignored("storage.tsdb.samples-per-chunk", "120", OWN_STORAGE),
    ignored("storage.tsdb.max-block-chunk-segment-size", "0B", OWN_STORAGE),
    ignored("storage.tsdb.block-reload-interval", "1m", OWN_STORAGE),
    ignored("storage.tsdb.delay-compact-file.path", "", OWN_STORAGE),
    old_name("storage.tsdb.retention", RETENTION_TIME),
    ignored(
        "storage.remote.flush-deadline",
        "1m",
        "what remote write has not sent when the node ends is on disk, and sent later",
    ),
    ignored("alertmanager.timeout", "10s", "each entry of alertmanagers in the configuration has its own timeout"),
    agent_switch(AGENT),
    agent("storage.agent.path"),
    agent("storage.agent.wal-segment-size"),
    agent_switch("storage.agent.wal-compression"),
    agent("storage.agent.wal-compression-type"),
    agent("storage.agent.wal-truncate-frequency"),
    agent("storage.agent.retention.min-time"),
    agent("storage.agent.retention.max-time"),
    agent_switch("storage.agent.checkpoint-from-in-memory-series"),
    agent("storage.agent.checkpoint-batch-size"),
    agent_switch("storage.agent.no-lockfile"),
];
