//! The flags of a server that was started as the Alertmanager. They have the Alertmanager's names and defaults, and are
//! read into the same [`ServerFlags`].
//!
//! Such a node scrapes nothing and accepts no samples. Flags that have no meaning here are accepted with one warning
//! each.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use clap::{ArgMatches, Command};
use pharos_model::{duration, go_duration};

use super::alertmanager::{
    ALERTS_GC_INTERVAL, ALERTS_PER_NAME, ALERTS_TOTAL_SIZE, CONFIG_FILE, RETENTION, SETTLE_TIMEOUT, SILENCE_BYTES_MAX,
    SILENCES_LOGGED, SILENCES_MAX,
};
use super::peers::{self, OwnAddress};
use super::table::{CORS_ORIGIN, Effect, FLAGS, Flag, GO_ONLY, Kind, ignored, ignored_switch, switch, text};
use super::{FlagError, ServerFlags, args_of, text_in_force, warning};

/// The path of an empty Prometheus configuration.
const NOTHING: &str = "/dev/null";
/// Alertmanager flags that have a different name in `pharos server`, each paired with that name.
const RENAMED: [(&str, &str); 2] = [("config.file", CONFIG_FILE), ("data.retention", RETENTION)];
/// The flags that take Go durations such as `1.5h`.
const DURATIONS: [&str; 3] = ["data.retention", ALERTS_GC_INTERVAL, SETTLE_TIMEOUT];
const START_DELAY: &str = "dispatch.start-delay";
const LABEL: &str = "cluster.label";
const PEERS: &str = "cluster.peer";
const LISTEN: &str = "cluster.listen-address";
const ADVERTISE: &str = "cluster.advertise-address";
const TLS_CERT: &str = "cluster.tls-cert-file";
const TLS_CONFIG: &str = "cluster.tls-config";

/// A new node accepts no alerts while it waits for its peers, so the wait is short even if the settle timeout is long.
const PEER_WAIT_MAX: Duration = Duration::from_secs(10);

const AT_ONCE: &str = "silences and the notification log are written to disk immediately";
const OWN_CLUSTER: &str = "Pharos nodes use their own membership and gossip protocol";
const NO_CONNECT_API: &str = "the Connect API is not served";

/// All flags of Alertmanager 0.35, and the Pharos flags that a cluster with TLS needs.
pub(super) const ALERTMANAGER: &[Flag] = &[
    text("config.file", "FILE", "alertmanager.yml", "Alertmanager configuration file."),
    text("storage.path", "DIR", "data/", "Directory for silences, alerts and the notification log."),
    text("data.retention", "DURATION", "120h", "How long to keep expired silences and notification log entries."),
    text(ALERTS_GC_INTERVAL, "DURATION", "30m", "Interval at which resolved alerts are removed."),
    text(ALERTS_PER_NAME, "N", "0", "Maximum number of firing alerts per alertname; 0 is no limit."),
    text(ALERTS_TOTAL_SIZE, "BYTES", "128MB", "Maximum size of all posted alerts on a node; 0 is no limit."),
    text(SILENCES_MAX, "N", "0", "Maximum number of silences, including expired ones; 0 is no limit."),
    text(SILENCE_BYTES_MAX, "N", "0", "Maximum size of one silence in bytes; 0 is no limit."),
    text(START_DELAY, "DURATION", "0s", "How long a starting node waits before it sends notifications."),
    switch(SILENCES_LOGGED, "Log each change of a silence."),
    Flag {
        kind: Kind::Repeated("HOST:PORT"),
        ..text(
            "web.listen-address",
            "",
            ":9093",
            "Address to listen on for the API, the web UI and telemetry. Repeatable.",
        )
    },
    text("web.config.file", "FILE", "", "File that configures TLS, passwords and headers for all HTTP endpoints."),
    text(
        "web.external-url",
        "URL",
        "",
        "URL under which the Alertmanager is externally reachable. Links in notifications start with it.",
    ),
    text("web.route-prefix", "PATH", "", "Prefix of all internal routes. Defaults to the path of --web.external-url."),
    CORS_ORIGIN,
    text(
        LISTEN,
        "HOST:PORT",
        "0.0.0.0:9094",
        "Address to listen on for other nodes if there is a --cluster.peer. An empty value disables clustering.",
    ),
    text(ADVERTISE, "HOST:PORT", "", "Address at which other nodes reach this one."),
    Flag {
        kind: Kind::Repeated("HOST:PORT"),
        ..text(PEERS, "", "", "Address of a node of the cluster, or a DNS name of several. Repeatable.")
    },
    text(
        LABEL,
        "NAME",
        "alertmanager",
        "Name of the cluster, the same on all of its nodes. Without it or a gossip secret, a node joins only peers with the same configuration file.",
    ),
    text(
        SETTLE_TIMEOUT,
        "DURATION",
        "1m",
        "Maximum time that a starting node waits for other nodes before it sends notifications.",
    ),
    text(
        TLS_CERT,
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
        "File with keys that encrypt gossip between nodes. Required with TLS.",
    ),
    Flag {
        kind: Kind::Repeated("FEATURE,..."),
        ..text("enable-feature", "", "", "Comma separated feature names: utf8-strict-mode, classic-mode.")
    },
    text("log.level", "LEVEL", "info", "Only log messages of this severity or above: debug, info, warn, error."),
    text("log.format", "FORMAT", "logfmt", "Output format of log messages: logfmt, json."),
    text(TLS_CONFIG, "FILE", "", "Not supported. Use --cluster.tls-cert-file and the related flags instead."),
    ignored("data.maintenance-interval", "15m", AT_ONCE),
    ignored("dispatch.maintenance-interval", "30s", "an alert group is removed together with its last alert"),
    ignored("web.get-concurrency", "0", "concurrent requests are queued"),
    ignored("web.timeout", "0", "each request has its own limit"),
    ignored_switch("web.systemd-socket", "false", "the server always listens on --web.listen-address"),
    ignored("api.connect.unary-concurrency", "0", NO_CONNECT_API),
    ignored("api.connect.stream-concurrency", "0", NO_CONNECT_API),
    ignored("api.connect.unary-timeout", "0", NO_CONNECT_API),
    ignored("api.connect.stream-idle-timeout", "0", NO_CONNECT_API),
    ignored("api.connect.stream-lifetime", "0", NO_CONNECT_API),
    ignored("api.connect.read-max-bytes", "0", NO_CONNECT_API),
    ignored("api.connect.send-max-bytes", "0", NO_CONNECT_API),
    ignored("api.connect.max-request-body-bytes", "0", NO_CONNECT_API),
    ignored_switch("auto-gomemlimit", "false", GO_ONLY),
    ignored("auto-gomemlimit.ratio", "0.9", GO_ONLY),
    ignored("auto-gomemlimit.refresh-interval", "0s", GO_ONLY),
    ignored("cluster.peer-name", "", OWN_CLUSTER),
    ignored("cluster.peer-timeout", "15s", OWN_CLUSTER),
    ignored("cluster.peers-resolve-timeout", "15s", OWN_CLUSTER),
    ignored("cluster.gossip-interval", "200ms", OWN_CLUSTER),
    ignored("cluster.pushpull-interval", "1m0s", OWN_CLUSTER),
    ignored("cluster.tcp-timeout", "10s", OWN_CLUSTER),
    ignored("cluster.probe-timeout", "500ms", OWN_CLUSTER),
    ignored("cluster.probe-interval", "1s", OWN_CLUSTER),
    ignored("cluster.reconnect-interval", "10s", OWN_CLUSTER),
    ignored("cluster.reconnect-timeout", "6h0m0s", OWN_CLUSTER),
    ignored_switch("cluster.allow-insecure-public-advertise-address-discovery", "false", OWN_CLUSTER),
];

/// Returns the clap definition of the `alertmanager` command.
pub fn alertmanager_command() -> Command {
    ALERTMANAGER
        .iter()
        .fold(Command::new("alertmanager"), |command, flag| command.args(args_of(flag)))
        .about("Run a node that acts only as an Alertmanager and takes the Alertmanager's flags")
        .after_help("Example: pharos alertmanager --config.file=alertmanager.yml --storage.path=./data")
}

impl ServerFlags {
    /// Builds the flags from a command line parsed by [`alertmanager_command`]. `host_name` identifies this node among
    /// the peers.
    pub fn from_alertmanagers(matches: &ArgMatches, host_name: &str) -> Result<Self, FlagError> {
        let mut given: BTreeMap<&str, String> =
            ALERTMANAGER.iter().map(|flag| (flag.name, text_in_force(matches, flag))).collect();
        for flag in [LISTEN, ADVERTISE, PEERS] {
            let addresses: Vec<String> = given[flag].split(',').map(peers::without_needless_brackets).collect();
            given.insert(flag, addresses.join(","));
        }

        if !given[TLS_CONFIG].is_empty() {
            let reason = "is not supported: use --cluster.tls-cert-file, --cluster.tls-key-file, --cluster.tls-ca-file and \
                          --cluster.gossip-secret-file";
            return Err(FlagError::Value { flag: TLS_CONFIG, value: given[TLS_CONFIG].clone(), reason: reason.into() });
        }

        let mut texts: BTreeMap<String, String> = FLAGS
            .iter()
            .filter(|flag| flag.effect != Effect::Agent)
            .map(|flag| (flag.name.to_owned(), flag.default.to_owned()))
            .collect();
        for flag in ALERTMANAGER.iter().filter(|flag| flag.effect == Effect::Used) {
            let name = RENAMED.iter().find(|(name, _)| *name == flag.name).map_or(flag.name, |(_, name)| name);
            if let Some(text) = texts.get_mut(name) {
                *text = if DURATIONS.contains(&flag.name) {
                    span(flag.name, &given[flag.name])?
                } else {
                    given[flag.name].clone()
                };
            }
        }

        for (name, text) in [("config.file", NOTHING), ("web.enable-lifecycle", "true")] {
            texts.insert(name.to_owned(), text.to_owned());
        }

        let listens = matches.contains_id(LISTEN);
        let has_tls = !given[TLS_CERT].is_empty();
        let ip = if has_tls { None } else { peers::ip_towards(&given[PEERS]) };
        let own = OwnAddress { listen: &given[LISTEN], advertise: &given[ADVERTISE], host_name, ip };
        let cluster = peers::cluster(&own, &given[PEERS], listens, &given[LABEL], has_tls);
        texts.extend(cluster.into_iter().map(|(name, text)| (name.to_owned(), text)));

        // The nodes have no data files to share, so each uses a local store.
        texts.insert("object-store".to_owned(), own_store(&texts["storage.path"]));

        let warnings = ALERTMANAGER.iter().filter_map(|flag| warning(matches, flag)).collect();
        let mut flags = Self::from_texts(texts, warnings).map_err(with_own_flag_name)?;
        let start_delay_ms = duration::parse_ms(&span(START_DELAY, &given[START_DELAY])?).unwrap_or(0);
        flags.alertmanager.start_delay = Duration::from_millis(start_delay_ms.try_into().unwrap_or(0));
        flags.node.is_only_alertmanager = true;
        flags.node.has_default_retention = false;
        flags.node.alone_after = Some(flags.alertmanager.settle_timeout.min(PEER_WAIT_MAX));

        let has_label = matches.contains_id(LABEL) && !given[LABEL].is_empty();
        let has_secret = !given["cluster.gossip-secret-file"].is_empty();
        flags.node.compared_file = flags.alertmanager.config_file.clone();
        flags.node.joins_only_same_file = !has_label && !has_secret;
        Ok(flags)
    }
}

/// Makes an error name a flag as this command does, because it rejects the name that `pharos server` has for it.
fn with_own_flag_name(error: FlagError) -> FlagError {
    let FlagError::Value { flag, value, reason } = error else { return error };
    let flag = RENAMED.iter().find(|(_, name)| *name == flag).map_or(flag, |(own, _)| *own);
    FlagError::Value { flag, value, reason }
}

/// Returns the URL of a server's default object store.
fn own_store(storage_path: &str) -> String {
    let folder = Path::new(storage_path).join("objects");
    // This fails only without a current directory, in which case the store cannot be opened either.
    let folder = std::path::absolute(&folder).unwrap_or(folder);
    format!("file://{}", folder.display())
}

/// Converts a Go duration to Prometheus syntax.
fn span(flag: &'static str, text: &str) -> Result<String, FlagError> {
    if duration::parse_ms(text).is_ok() {
        return Ok(text.to_owned());
    }
    match go_duration::parse_ns(text) {
        Ok(ns) => Ok(format!("{}ms", ns / 1_000_000)),
        Err(reason) => Err(FlagError::Value { flag, value: text.to_owned(), reason }),
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;

    /// Every flag that `--help` of Alertmanager 0.35 lists. All but the switches have a value.
    const OF_THE_ALERTMANAGER: &str = "config.file=x storage.path=x data.retention=120h data.maintenance-interval=15m \
        silences.max-silences=0 silences.max-silence-size-bytes=0 log.silences alerts.gc-interval=30m alerts.per-alertname-limit=0 \
        dispatch.maintenance-interval=30s dispatch.start-delay=0s web.systemd-socket web.listen-address=:9093 web.config.file=x \
        web.external-url=http://x/am web.route-prefix=/ web.get-concurrency=0 web.timeout=0 auto-gomemlimit.ratio=0.9 \
        web.cors.origin=x auto-gomemlimit auto-gomemlimit.refresh-interval=1m api.connect.unary-concurrency=1 \
        api.connect.stream-concurrency=1 api.connect.unary-timeout=1s api.connect.stream-idle-timeout=1s \
        api.connect.stream-lifetime=1s api.connect.read-max-bytes=1 api.connect.send-max-bytes=1 \
        api.connect.max-request-body-bytes=1 \
        cluster.listen-address=0.0.0.0:9094 cluster.advertise-address=a:1 cluster.peer-name=x cluster.peer=b:1 \
        cluster.peer-timeout=15s cluster.peers-resolve-timeout=15s cluster.gossip-interval=200ms cluster.pushpull-interval=1m0s \
        cluster.tcp-timeout=10s cluster.probe-timeout=500ms cluster.probe-interval=1s cluster.settle-timeout=1m0s \
        cluster.reconnect-interval=10s cluster.reconnect-timeout=6h0m0s cluster.label=x \
        cluster.allow-insecure-public-advertise-address-discovery enable-feature=classic-mode log.level=info log.format=logfmt";

    fn parse(args: &[&str]) -> Result<ServerFlags, String> {
        let matches = alertmanager_command()
            .try_get_matches_from([&["alertmanager"], args].concat())
            .map_err(|error| error.to_string())?;
        ServerFlags::from_alertmanagers(&matches, "a").map_err(|error| error.to_string())
    }

    #[test]
    fn every_flag_of_the_alertmanager_starts_a_node() {
        for flag in OF_THE_ALERTMANAGER.split_whitespace() {
            parse(&[&format!("--{flag}")]).unwrap_or_else(|error| panic!("--{flag}: {error}"));
        }
        assert!(parse(&["--cluster.tls-config=x"]).unwrap_err().contains("use --cluster.tls-cert-file"));
        assert!(parse(&["--no-such-flag"]).is_err());
    }

    #[test]
    fn without_flags_it_is_an_alertmanager_alone() {
        let flags = parse(&[]).unwrap();
        assert_eq!(flags.alertmanager.config_file, Some(PathBuf::from("alertmanager.yml")));
        assert_eq!(
            (flags.listen_addresses.as_slice(), flags.node.storage_path),
            ([":9093".to_owned()].as_slice(), "data/".into())
        );
        assert!(flags.node.is_only_alertmanager && flags.web_lifecycle);
        assert_eq!([flags.web_remote_write, flags.web_imports, flags.web_otlp], [crate::flags::Senders::Nobody; 3]);
        assert_eq!((flags.node.cluster, flags.warnings), (None, vec![]));
    }

    #[test]
    fn durations_are_written_as_in_go() {
        let flags = parse(&["--data.retention=1.5h", "--cluster.settle-timeout=1m0s", "--web.timeout=5s"]).unwrap();
        assert_eq!(flags.alertmanager.silences.retention_ms, 90 * 60 * 1000);
        assert_eq!(flags.alertmanager.settle_timeout, Duration::from_secs(60));
        assert_eq!(flags.warnings, ["--web.timeout has no effect: each request has its own limit"]);
        let flags = parse(&["--dispatch.start-delay=1.5m"]).unwrap();
        assert_eq!((flags.alertmanager.start_delay, flags.warnings), (Duration::from_secs(90), vec![]));
        assert!(parse(&["--data.retention=5"]).unwrap_err().starts_with("--data.retention=5: "));
        assert_eq!(parse(&["--data.retention=0s"]).unwrap_err(), "--data.retention=0s: must be above zero");
    }

    #[test]
    fn peers_alone_make_a_cluster() {
        let flags = parse(&["--cluster.peer=b:9094", "--cluster.peer=c:9094", "--cluster.advertise-address=a:9094"]);
        let cluster = flags.unwrap().node.cluster.unwrap();
        assert_eq!((cluster.name.as_str(), cluster.listen.as_str()), ("alertmanager", "0.0.0.0:9094"));
        assert_eq!(cluster.initial_nodes, ["a:9094", "b:9094", "c:9094"]);
        assert!(cluster.allow_plaintext);
    }

    #[test]
    fn only_a_label_or_a_secret_lets_a_node_join_another_configuration() {
        for (flag, joins_only_same_file) in [
            ("--log.level=info", true),
            ("--cluster.label=", true),
            ("--cluster.label=alertmanager", false),
            ("--cluster.gossip-secret-file=secret", false),
        ] {
            let node = parse(&["--cluster.peer=b:9094", "--cluster.advertise-address=a:9094", flag]).unwrap().node;
            assert_eq!(node.compared_file, Some(PathBuf::from("alertmanager.yml")));
            assert_eq!(node.joins_only_same_file, joins_only_same_file, "{flag}");
        }
    }

    #[test]
    fn any_host_may_be_in_brackets() {
        let args = ["--cluster.listen-address=[10.0.0.7]:9094", "--cluster.peer=[b]:9094", "--cluster.peer=[::1]:9094"];
        let cluster = parse(&args).unwrap().node.cluster.unwrap();
        assert_eq!((cluster.listen.as_str(), cluster.advertise.as_str()), ("10.0.0.7:9094", "10.0.0.7:9094"));
        assert_eq!(cluster.initial_nodes, ["10.0.0.7:9094", "[::1]:9094", "b:9094"]);
    }
}
