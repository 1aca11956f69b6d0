//! The table of flags, with the name, kind, default, help text and effect of each.

use super::alertmanager;

/// The kind of value that a flag takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A single value. The string is its placeholder in the help.
    Text(&'static str),
    Repeated(&'static str),
    Bool,
}

/// The effect of a flag in this version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    Used,
    /// Accepted so that existing command lines work, but only logs a warning with this reason.
    Ignored(&'static str),
    /// The deprecated name of another flag. It applies if that flag is not given.
    OldNameOf(&'static str),
    /// A flag of the Prometheus agent mode, which Pharos does not have.
    Agent,
}

/// The definition of one flag.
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
    /// Returns the default for the help and the manual. It is empty if the default depends on other flags, which the
    /// help text then explains.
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

pub(super) const LISTEN_ADDRESS: &str = "web.listen-address";
pub(super) const JOIN: &str = "join";
pub(super) const CERTIFICATE_LIFETIME: &str = "cluster.certificate-lifetime";
pub(super) const DELETE_DELAY: &str = "object-store.delete-delay";
pub(super) const RESTORE_FROM: &str = "object-store.restore-from";
pub(super) const STATE_KEY_FILE: &str = "object-store.state-key-file";
pub(super) const SHIP_INTERVAL: &str = "object-store.ship-interval";
pub(super) const DOWNSAMPLING: &str = "storage.downsampling";
pub(super) const RETENTION_TIME: &str = "storage.tsdb.retention.time";
/// The flag that enables agent mode in Prometheus.
pub(super) const AGENT: &str = "agent";
pub(super) const GO_ONLY: &str = "it tunes the Go runtime, which Pharos does not use";
pub(super) const NO_SEARCH: &str = "the search API is not served";
const NO_UI_SETTING: &str = "console templates are not served";
pub(super) const OWN_STORAGE: &str = "the storage engine has no such setting";

pub(super) const CORS_ORIGIN: Flag = text(
    "web.cors.origin",
    "REGEX",
    "",
    "Regular expression for the origins whose pages may call the API. It is fully anchored. They may change state only if it \
     names them, so .* allows only reading. Default: none.",
);

/// Every flag of `pharos server`, in the order of the help.
pub(super) const FLAGS: &[Flag] = &[
    switch(
        "init",
        "Create a cluster in --object-store that has TLS and enforced roles, and print its recovery key and a join token. It has no effect on a member.",
    ),
    text(
        JOIN,
        "TOKEN",
        "",
        "Join the cluster that issued this token, and take over its settings. @FILE reads the token from a file. It has no effect on a member.",
    ),
    text(
        "recovery-key-file",
        "FILE",
        "",
        "File with the key that --init has printed. It restores the cluster together with --init and --object-store.restore-from, or replaces a token together with --cluster.join.",
    ),
    text("config.file", "FILE", "prometheus.yml", "Prometheus configuration file."),
    switch(
        "config.auto-reload",
        "Reload the configuration when the file changes, or when a scrape config file or rule file that it references changes.",
    ),
    text(
        "config.auto-reload-interval",
        "DURATION",
        "30s",
        "Interval at which --config.auto-reload checks for changes.",
    ),
    Flag {
        kind: Kind::Repeated("HOST:PORT"),
        ..text(
            LISTEN_ADDRESS,
            "",
            "127.0.0.1:9090",
            "Address to listen on for the API, the web UI and telemetry. Repeatable. Without it, the nodes of a cluster and the link prometheus listen on 0.0.0.0:9090.",
        )
    },
    text(
        "web.config.file",
        "FILE",
        "",
        "File that configures TLS, passwords (bcrypt), headers and a rate limit for all HTTP endpoints, in the format of Prometheus. It is read again for each connection and request.",
    ),
    switch(
        "web.open-health-checks",
        "Serve /-/healthy and /-/ready without the authentication of --web.config.file, for load balancers that have no credentials.",
    ),
    text(
        "auth.operator-token-file",
        "FILE",
        "",
        "File with a token that has the role operator on this node, whatever auth.yml says. While no auth.yml is enforced, admin routes need this token or a local client. It is read at startup.",
    ),
    switch("auth.required", "Refuse requests while this node has no auth.yml, instead of serving everyone."),
    switch(
        "kubernetes.read-objects",
        "Read the monitors, rules and AlertmanagerConfigs of the Prometheus Operator from Kubernetes.",
    ),
    text(
        "kubernetes.kubeconfig",
        "FILE",
        "",
        "Kubeconfig of the cluster that has the objects. By default, it is the cluster that this pod runs in.",
    ),
    text("kubernetes.kinds", "KINDS", "", "Kinds to read, separated by commas. By default, all six are read."),
    text("kubernetes.namespaces", "NAMES", "", "Namespaces to read, separated by commas. By default, all are read."),
    text(
        "kubernetes.selector",
        "LABELS",
        "",
        "Label selector for the objects. Add selectors for single kinds after semicolons, as in release=a;Probe:team.",
    ),
    text(
        "kubernetes.namespace-selector",
        "LABELS",
        "",
        "Label selector for their namespaces, in the syntax of --kubernetes.selector.",
    ),
    text(
        "kubernetes.prometheus",
        "NAMESPACE/NAME",
        "",
        "Prometheus object whose selectors, intervals, limits, external labels and scrape classes are adopted.",
    ),
    text(
        "kubernetes.own-namespace",
        "NAME",
        "",
        "Namespace of this cluster. It is trusted, and its AlertmanagerConfigs receive the alerts of all namespaces.",
    ),
    text(
        "kubernetes.trusted-namespaces",
        "NAMES",
        "",
        "Other namespaces whose objects may use the files and the cloud identity of the nodes, separated by commas, or * for all.",
    ),
    text(
        "kubernetes.tenants",
        "MAPPING",
        "",
        "Gives objects a tenant: namespace for the name of their namespace, or label:NAME for the value of its label.",
    ),
    text(
        "kubernetes.namespace-limits",
        "LIMITS",
        "",
        "Limits of each untrusted namespace. They default to objects=500,jobs=1000,rules=5000,integrations=200,routes=1000,bytes=268435456, and 0 is unlimited.",
    ),
    text(
        "kubernetes.matcher-strategy",
        "NAME",
        "OnNamespaceExceptForAlertmanagerNamespace",
        "Which AlertmanagerConfigs receive only the alerts of their namespace. The other values are OnNamespace and None.",
    ),
    text(
        "kubernetes.kubelet-service",
        "NAMESPACE[/NAME]",
        "kube-system",
        "Service whose targets are taken from Node objects instead. NAME defaults to that of the ServiceMonitor, and an empty value turns this off.",
    ),
    text(
        "web.read-timeout",
        "DURATION",
        "5m",
        "Maximum time to read a request. It also limits how long a connection may be idle, and how long a client may stall while reading a response.",
    ),
    text(
        "web.max-connections",
        "N",
        "",
        "Number of connections over all listeners beyond which idle ones are closed. Default: 4,096 for each GiB of memory, within half of the limit on open files.",
    ),
    text(
        "web.shutdown-delay",
        "DURATION",
        "0s",
        "How long a node keeps serving requests after a shutdown signal while /-/ready reports that it is not ready. Set it to the time that load balancers need to notice. A second signal stops the node immediately.",
    ),
    text(
        "web.shutdown-timeout",
        "DURATION",
        "1m",
        "Maximum time that a shutdown takes beyond --web.shutdown-delay. The process then exits with code 1, whatever still hangs. No acknowledged sample is lost.",
    ),
    text(
        "web.external-url",
        "URL",
        "",
        "URL under which the node is externally reachable, if that differs from its own address.",
    ),
    text("web.route-prefix", "PATH", "", "Prefix of all internal routes. Defaults to the path of --web.external-url."),
    switch("web.enable-lifecycle", "Enable reload and shutdown by HTTP request."),
    switch("web.enable-admin-api", "Enable the API for admin control actions."),
    switch(
        "web.enable-remote-write-receiver",
        "Accept remote write, imports and backfills from any host. Without it, they need a local client or an enforced auth.yml, and the link prometheus accepts no remote write. --no-web.enable-remote-write-receiver turns them off.",
    ),
    switch(
        "web.enable-otlp-receiver",
        "Accept OpenTelemetry (OTLP) metrics from any host. Without it, they need a local client or an enforced auth.yml, and the link prometheus accepts none. --no-web.enable-otlp-receiver turns them off.",
    ),
    switch(
        "web.enable-pushgateway",
        "Serve the Pushgateway API at /pushgateway, to which batch jobs can push metrics.",
    ),
    switch(
        "web.enable-mimir-api",
        "Serve Mimir's API at /mimir, with which tenants manage their own rules and Alertmanagers.",
    ),
    text("web.page-title", "TITLE", "Pharos", "Page title of the web UI."),
    CORS_ORIGIN,
    Flag {
        alias: Some("storage.tsdb.path"),
        ..text(
            "storage.path",
            "DIR",
            "data/",
            "Directory for the write-ahead log (WAL), the most recent hours of samples and, by default, the data files.",
        )
    },
    text(
        "object-store",
        "URL",
        "",
        "Location of the data files: file:///DIR, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX. Buckets are configured by the usual AWS_*, GOOGLE_* or AZURE_* environment variables. Default: inside --storage.path.",
    ),
    text(
        "storage.cache.size",
        "BYTES",
        "",
        "Size of the disk cache in --storage.path for indexes and data pages read from a bucket; 0 disables the cache. Default: a tenth of the free disk space, at most 10GB.",
    ),
    text(
        DELETE_DELAY,
        "DURATION",
        "",
        "How long data files stay in the store after they were compacted, deleted or expired. It must exceed --query.timeout, because running queries may still read them. Default: 15m, or --query.timeout plus 5m if that is longer.",
    ),
    text(
        RESTORE_FROM,
        "CLUSTER_ID",
        "",
        "Take over the data that this cluster left in the object store. With an empty --storage.path, it restores a lost cluster, and has no effect afterwards. With an old backup of --storage.path, it adds the newer data. The old nodes must be stopped.",
    ),
    switch(
        "object-store.restore-force",
        "Restore even if the cluster of --object-store.restore-from is still running. That cluster loses the object store.",
    ),
    switch(
        "object-store.restore-accept-loss",
        "Restore or continue even if data is missing from the object store at the start, and record the loss. `pharos backup verify` lists what is lost.",
    ),
    switch(
        "object-store.restore-confirmed",
        "Do not ask for confirmation on a terminal before a restore takes the object store over.",
    ),
    text(
        STATE_KEY_FILE,
        "FILE",
        "",
        "File with keys that encrypt the backup of prometheus.yml and alertmanager.yml in the object store: 64 hexadecimal digits per line, of which the first line encrypts. Without it, the key is derived from --cluster.gossip-secret-file. With neither, these documents are not backed up.",
    ),
    text(
        SHIP_INTERVAL,
        "DURATION",
        "",
        "How often the WAL is shipped to the object store, which bounds what the loss of all disks costs; 0 turns shipping off. Default: 2m, or 0 if the object store is inside --storage.path.",
    ),
    text(
        RETENTION_TIME,
        "DURATION",
        "",
        "How long to keep samples, such as 90d. Default: the time in force. A new store inside --storage.path begins with 15d unless a retention size is set, and any other keeps everything; 0 counts as not set. Ignored if the configuration file sets storage.tsdb.retention.",
    ),
    text(
        "storage.tsdb.retention.size",
        "BYTES",
        "",
        "Maximum total size of data files, heads and the WAL, such as 512GB; 0 is no limit. The units are B, KB, MB, GB, TB, PB and EB, in powers of 1024. Ignored if the configuration file sets storage.tsdb.retention.",
    ),
    text(
        "storage.seal-interval",
        "DURATION",
        "2h",
        "Time range of the data files that are written from the head, like the block duration of Prometheus.",
    ),
    switch(
        DOWNSAMPLING,
        "Downsample data files to 5-minute and 1-hour resolution, for queries over long time ranges. On by default if the object store is a bucket and no retention size is set, or if downsampled files have a retention.",
    ),
    text(
        "storage.retention.resolution-5m",
        "DURATION",
        "",
        "How long to keep downsampled files with 5-minute resolution. Default: the period in force. The minimum, with which a new store begins, is the retention of raw samples.",
    ),
    text(
        "storage.retention.resolution-1h",
        "DURATION",
        "",
        "How long to keep downsampled files with 1-hour resolution. Default: the period in force. The minimum, with which a new store begins, is the retention of raw samples.",
    ),
    text(
        "storage.checkpoint-interval",
        "DURATION",
        "2m",
        "Maximum time between checkpoints, which bounds how much of the WAL is replayed after a crash.",
    ),
    text(
        "storage.max-tenants",
        "N",
        "10000",
        "Maximum number of tenants from which a node accepts samples. The tenant anonymous and those in limits.yml are always accepted. 0 means no limit.",
    ),
    text(
        "storage.series-limit",
        "N",
        "0",
        "Maximum number of active series of a tenant in one partition; 0 is no limit.",
    ),
    text(
        "storage.head.max-memory",
        "BYTES",
        "",
        "Memory for the series in the heads of this node. From 80% of it, new series are refused, starting with the fastest-growing metric. Default: 35% of --memory.limit, plus what --query.max-total-memory leaves unused.",
    ),
    text(
        "memory.limit",
        "BYTES",
        "",
        "Memory that the node divides among heads, queries, request bodies and caches, such as 4GB. Default: the memory of the cgroup or the machine.",
    ),
    text(
        "cpu.cores",
        "N",
        "",
        "Number of cores for which the node starts threads. Default: those of the cgroup, rounded up, or of the machine, but at most one for each 128MB of --memory.limit.",
    ),
    text(
        "cluster.partitions",
        "N",
        "24",
        "Number of partitions of a new cluster. Use about 8 per node. `pharos cluster grow` adds partitions later, and this flag then keeps its value.",
    ),
    text(
        "cluster.spread-target-series",
        "N",
        "0",
        "Spread a target with this many series, such as 250000, over all partitions, in a cluster of more than three nodes. Queries can then see a part of its scrape. 0 turns this off.",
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
        "Address at which other nodes reach this one. Default: --cluster.listen-address, unless its host is empty or a wildcard.",
    ),
    Flag {
        kind: Kind::Repeated("HOST:PORT,..."),
        ..text(
            "cluster.initial-nodes",
            "",
            "",
            "Advertised addresses of the nodes that bootstrap a cluster together. Each of them needs the same list in the same order.",
        )
    },
    Flag {
        kind: Kind::Repeated("HOST:PORT,..."),
        ..text(
            "cluster.join",
            "",
            "",
            "Advertised addresses of nodes of a running cluster to join. If --cluster.initial-nodes is also set, this flag applies only to nodes that are not in that list.",
        )
    },
    text(
        "cluster.role",
        "ROLE",
        "",
        "`storage` or `query`. A query node holds no replicas, and runs the queries that reach back more than a day. Default: storage.",
    ),
    text("cluster.zone", "ZONE", "", "Zone of the node; replicas of a partition are kept in different zones."),
    text(
        CERTIFICATE_LIFETIME,
        "DURATION",
        "90d",
        "Lifetime of the certificates in a cluster that --init has created, from 30s to 1y. A node renews its own after a third of it.",
    ),
    text(
        "cluster.tls-cert-file",
        "FILE",
        "",
        "Certificate (PEM) for connections between nodes. It must be valid for the advertised host.",
    ),
    text("cluster.tls-key-file", "FILE", "", "Private key (PEM) of the certificate."),
    text(
        "cluster.tls-ca-file",
        "FILE",
        "",
        "Certificate authorities (PEM) that sign the certificates of the cluster's nodes.",
    ),
    text(
        "cluster.gossip-secret-file",
        "FILE",
        "",
        "File with keys that encrypt gossip between nodes, one per line, each at least 32 characters long. The first key encrypts, and all keys decrypt. The file must be the same on all nodes and is required with TLS. It is reloaded with the configuration.",
    ),
    text(
        "cluster.repair-after",
        "DURATION",
        "30m",
        "Rebuild the replicas of a node on the others once it has been down for this long. 0 turns this off. If nodes differ, the most cautious value applies.",
    ),
    text(
        "cluster.snapshot-rate",
        "BYTES",
        "100MB",
        "Maximum total rate, in bytes per second, of the Raft snapshots that the node sends; 0 is no limit. Units as for --storage.tsdb.retention.size.",
    ),
    switch(
        "cluster.self-monitoring",
        "Scrape the current members as the job `pharos`, and evaluate the alerts on Pharos itself. Set it on all nodes.",
    ),
    switch(
        "cluster.allow-plaintext",
        "Allow connections without TLS to nodes on other machines. Anyone who can reach the port can then read and write all data.",
    ),
    text(
        "storage.remote.read-sample-limit",
        "N",
        "50000000",
        "Maximum number of samples that a remote read query may return in one message. The limit does not apply to streamed responses. 0 means no limit.",
    ),
    text(
        "storage.remote.read-concurrent-limit",
        "N",
        "10",
        "Maximum number of concurrent remote read requests. Further requests wait. 0 means no limit.",
    ),
    text(
        "storage.remote.read-max-bytes-in-frame",
        "BYTES",
        "1048576",
        "Size at which a frame of a streamed remote read response is closed.",
    ),
    text(
        "web.metadata.default-time-range",
        "DURATION",
        "1h",
        "Range of a lookup of labels or series that has no start, with the feature metadata-default-time-range.",
    ),
    text("query.lookback-delta", "DURATION", "5m", "How far back an instant selector looks for a sample."),
    text(
        "query.resolution",
        "RESOLUTION",
        "auto",
        "Resolution for API queries that do not specify one. raw reads only raw data files. auto reads downsampled files where the result is the same. step reads the files that fit the query's step and ranges, with approximate results. 5m and 1h read files up to that resolution.",
    ),
    text("query.timeout", "DURATION", "2m", "Maximum time that a query may take before it is aborted."),
    text(
        "query.max-concurrency",
        "N",
        "20",
        "Maximum number of queries executed concurrently. Up to as many more may run, so that rules, external alert rules, busy tenants and other tenants do not block each other.",
    ),
    Flag {
        default: "true",
        ..switch(
            "query.demote-busy-tenants",
            "Run the queries of a tenant that keeps the node busy at a low priority, if other tenants send queries too. On unless the --no- form is given.",
        )
    },
    switch(
        "query.record-usage",
        "Record which metrics are read, as series of their tenants, for `pharos usage`. Set it on all nodes.",
    ),
    text(
        "query.usage-interval",
        "DURATION",
        "10m",
        "How often a node stores the reads that it has recorded. A crash loses those since the last time.",
    ),
    text(
        "query.max-queued-per-tenant",
        "N",
        "0",
        "Maximum number of queries of one tenant that wait on a node. Further ones get 429. Rules are exempt. 0 means no limit.",
    ),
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
        "Memory for cached results of range queries, so that a refreshed dashboard computes only its newest steps; 0 disables the results cache. Units as for --storage.tsdb.retention.size.",
    ),
    text(
        "query.max-memory",
        "BYTES",
        "1GB",
        "Maximum memory of one query. Units as for --storage.tsdb.retention.size.",
    ),
    text(
        "query.max-total-memory",
        "BYTES",
        "",
        "Maximum total memory of all queries, label and series lookups, and the results cache, such as 4GB. A single one may use half of it. When the memory is in use, requests wait for up to 15 s. Default: 27% to 46% of --memory.limit, or up to three quarters if an explicit --query.max-memory requires it.",
    ),
    text(
        "rules.alert.for-outage-tolerance",
        "DURATION",
        "1h",
        "Longest gap in evaluations across which pending and firing alerts keep their state.",
    ),
    text(
        "rules.alert.for-grace-period",
        "DURATION",
        "10m",
        "Minimum time that an alert stays pending after an outage. A pending alert with a shorter `for` restarts its `for` period.",
    ),
    Flag {
        default: "true",
        ..switch(
            "rules.emergency-evaluation",
            "While partitions have no quorum, scrape their targets and evaluate alerting rules in memory. Set it alike on all nodes. On unless the --no- form is given.",
        )
    },
    text(
        "rules.max-concurrent-evals",
        "N",
        "4",
        "Maximum number of rules that are evaluated concurrently with other rules of their group, with --enable-feature=concurrent-rule-eval. Each counts towards --query.max-concurrency.",
    ),
    text(
        "alerts.max-memory",
        "BYTES",
        "",
        "Memory for alerts and for the rules and Alertmanager configurations of tenants, which is taken from the queries as it is used. Beyond it, a rule sends a summary in place of further alerts. Default: 25% of --memory.limit.",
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
        "Maximum number of alerts queued for one Alertmanager. When the queue is full, the oldest are dropped.",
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
            "Send queued alerts on shutdown, for at most 10 s. On unless the --no- form is given.",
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
        "How long to keep expired silences and notification log entries. For samples, see --storage.tsdb.retention.time.",
    ),
    text(alertmanager::ALERTS_GC_INTERVAL, "DURATION", "30m", "Interval at which resolved alerts are removed."),
    text(
        alertmanager::ALERTS_PER_NAME,
        "N",
        "0",
        "Maximum number of posted alerts that may be firing per alertname; 0 is no limit.",
    ),
    text(
        alertmanager::ALERTS_TOTAL_SIZE,
        "BYTES",
        "128MB",
        "Maximum size of all posted alerts on a node; 0 is no limit.",
    ),
    text(alertmanager::SILENCES_MAX, "N", "0", "Maximum number of silences, including expired ones; 0 is no limit."),
    text(alertmanager::SILENCE_BYTES_MAX, "N", "0", "Maximum size of one silence in bytes; 0 is no limit."),
    switch(alertmanager::SILENCES_LOGGED, "Log each change of a silence."),
    switch(alertmanager::ALERTS_HISTORY, "Store notifications and silences as series, for the alert history."),
    switch(
        alertmanager::ALERTS_DRY_RUN,
        "Route alerts and show what would be notified, but contact no receiver or external Alertmanager.",
    ),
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
             promql-delayed-name-removal, promql-native-histograms-as-classic, type-and-unit-labels, use-start-timestamps, st-storage, \
             created-timestamp-zero-ingestion, extra-scrape-metrics, metadata-relabeling, st-synthesis, \
             auto-recording-metadata, \
             metadata-default-time-range, \
             promql-unquoted-utf8-names, \
             openmetrics2, otlp-native-delta-ingestion, concurrent-rule-eval. Alertmanager features: utf8-strict-mode, classic-mode.",
        )
    },
    text(
        "log.level",
        "LEVEL",
        "info",
        "Only log messages of this severity or above: debug, info, warn, error. runtime.log_level in the configuration file overrides this flag.",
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
    ignored(
        "query.convert-classic-histograms-from",
        "nhcb",
        "the feature promql-native-histograms-as-classic converts nhcb, which is the only kind",
    ),
    ignored("web.search.max-limit", "10000", NO_SEARCH),
    ignored(
        "scrape.timestamp-tolerance",
        "2ms",
        "timestamps are always aligned to the interval, with a tolerance of 2 ms",
    ),
    ignored_switch(
        "scrape.adjust-timestamps",
        "true",
        "timestamps are always aligned to the interval, with a tolerance of 2 ms",
    ),
    ignored(
        "scrape.discovery-reload-interval",
        "5s",
        "discovery updates are applied immediately, with a fixed minimum interval between them",
    ),
    ignored("scrape.name-escaping-scheme", "", "use metric_name_escaping_scheme in the configuration file"),
    Flag {
        kind: Kind::Repeated("MESSAGE"),
        ..ignored(
            "web.remote-write-receiver.accepted-protobuf-messages",
            "prometheus.WriteRequest, io.prometheus.write.v2.Request",
            "both messages are always accepted",
        )
    },
    ignored_switch("storage.tsdb.no-lockfile", "false", "the data directory is always locked"),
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
        "samples that remote write has not sent at shutdown stay on disk and are sent later",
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
