//! The server's command line flags. The parser, the help text and `/api/v1/status/flags` are all generated from one
//! table.
//!
//! Flags that Prometheus also has use its names and, apart from those in `exposure`, its defaults. The syntax is that
//! of kingpin, which Prometheus uses: `--flag=value` or `--flag value`, and `--flag` or `--no-flag` for booleans. A flag
//! can be repeated only if its help says so.

mod alertmanager;
mod as_alertmanager;
mod cluster;
#[cfg(test)]
mod compatibility_tests;
mod exposure;
mod features;
mod kubernetes;
mod limits;
mod node;
mod peers;
mod reader;
#[cfg(test)]
mod reference_tests;
mod secured;
mod table;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Command};
use pharos_alerting::remote_alertmanagers;
use pharos_authority::RecoveryKey;
use pharos_config::PromDuration;
use pharos_query::Resolution;
use pharos_replica::config::NodeConfig;
use pharos_rules::restore::OutageOptions;
use pharos_storage::record::StartTimestampMode;

pub use alertmanager::{AlertmanagerFlags, grammar};
pub use as_alertmanager::alertmanager_command;
pub use cluster::names_a_host;
pub use exposure::{OTLP_RECEIVER, REMOTE_WRITE_RECEIVER, Senders};
pub use features::FEATURES;
use features::{AUTO_RELOAD, CONCURRENT_RULES};
pub use kubernetes::KubernetesFlags;
pub use limits::ReadLimits;
use reader::FlagReader;
pub use secured::{FlagValues, SHARED_FLAGS, given_values};
use table::{AGENT, Effect, FLAGS, Flag, Kind};

/// The reason why a command line cannot start a server.
#[derive(Clone, Debug, thiserror::Error)]
pub enum FlagError {
    /// A value that does not parse or is not allowed.
    #[error("--{flag}={value}: {reason}")]
    Value { flag: &'static str, value: String, reason: String },
    #[error("--agent: Pharos has no agent mode; a node stores what it scrapes")]
    Agent,
    #[error("The following flag(s) can only be used in agent mode: {0:?}")]
    AgentOnly(Vec<String>),
}

/// The parsed and validated flags of a server.
#[derive(Clone, Debug)]
pub struct ServerFlags {
    pub config_file: PathBuf,
    /// The interval at which the configuration is checked for changes. `None` disables automatic reloads.
    pub config_auto_reload: Option<Duration>,
    pub listen_addresses: Vec<String>,
    /// The file that configures TLS, authentication and other settings of the HTTP server.
    pub web_config_file: Option<PathBuf>,
    /// Whether health checks are exempt from authentication.
    pub web_open_health_checks: bool,
    pub auth_operator_token_file: Option<PathBuf>,
    /// Whether a missing `auth.yml` refuses requests.
    pub auth_required: bool,
    /// The key of a cluster that `--init` has created. It is set once the folder of secrets has been written.
    pub recovery_key: Option<RecoveryKey>,
    /// The lifetime of the certificates that a node with that key issues to itself.
    pub certificate_lifetime: Duration,
    pub web_read_timeout: Duration,
    /// `None` if the limit follows the memory and the limit on open files.
    pub web_connections_max: Option<usize>,
    /// How long a node keeps serving requests after it has started to shut down.
    pub web_shutdown_delay: Option<Duration>,
    /// How long a shutdown may take beyond that delay.
    pub web_shutdown_timeout: Duration,
    pub web_external_url: String,
    /// The path prefix of the web UI as browsers see it. A reverse proxy may strip it.
    pub web_external_prefix: String,
    /// The path prefix of requests as they arrive at this server.
    pub web_route_prefix: String,
    pub web_lifecycle: bool,
    pub web_admin_api: bool,
    pub web_remote_write: Senders,
    /// Who may import blocks and start backfills.
    pub web_imports: Senders,
    pub web_otlp: Senders,
    pub web_pushgateway: bool,
    pub web_mimir_api: bool,
    pub web_page_title: String,
    /// `None` if no other origin may read responses.
    pub web_cors_origin: Option<regex::Regex>,
    pub node: NodeConfig,
    /// The out-of-order window of a configuration that sets none.
    pub out_of_order_window_default: PromDuration,
    pub remote_read: ReadLimits,
    pub query_lookback: Duration,
    pub lookup_default_range: Option<Duration>,
    pub query_resolution: Resolution,
    pub query_timeout: Duration,
    pub query_concurrency_max: usize,
    pub query_queued_per_tenant_max: Option<usize>,
    pub query_demotes_busy_tenants: bool,
    pub query_records_usage: bool,
    pub query_usage_interval: Duration,
    pub query_samples_max: u64,
    pub query_memory_bytes_max: usize,
    /// `None` if the limit is derived from the machine's memory.
    pub query_total_memory_bytes: Option<usize>,
    /// Whether `--query.max-memory` was given, so that the default budget for queries must make room for it.
    pub is_query_memory_given: bool,
    /// `None` means the memory of the cgroup or the machine.
    pub memory_limit_bytes: Option<usize>,
    /// `None` derives the budget for heads from the memory limit.
    pub head_memory_bytes: Option<usize>,
    /// `None` derives the budget for alerts from the memory limit.
    pub alert_memory_bytes: Option<usize>,
    pub query_results_cache_bytes: usize,
    /// Whether the cluster scrapes its members and evaluates the shipped alerts.
    pub self_monitoring: bool,
    pub rules_run_in_emergency: bool,
    pub rules_outage: OutageOptions,
    /// `None` if the rules of a group are evaluated sequentially.
    pub rules_side_by_side_max: Option<usize>,
    /// Options for sending alerts to external Alertmanagers.
    pub notifications: remote_alertmanagers::Options,
    /// The flags of the built-in Alertmanager.
    pub alertmanager: AlertmanagerFlags,
    /// `None` if the node reads no Kubernetes objects.
    pub kubernetes: Option<Box<KubernetesFlags>>,
    pub features: Vec<String>,
    pub log_level: String,
    pub log_format: crate::log::Format,
    /// The effective value of every flag, for the API.
    pub texts: BTreeMap<String, String>,
    /// The flags that the command line names.
    pub given: BTreeSet<&'static str>,
    /// Warnings to log once logging is initialized.
    pub warnings: Vec<String>,
}

/// The `--help` heading for flags that have no effect.
const WITHOUT_EFFECT: &str = "Prometheus flags that are accepted but have no effect";

/// Returns the clap definition of the `server` command.
pub fn command() -> Command {
    FLAGS
        .iter()
        .fold(Command::new("server"), |command, flag| command.args(args_of(flag)))
        .about("Run a node that scrapes targets, accepts remote write, stores samples and serves queries")
        .after_help(
            "Examples:\n  \
             pharos server --config.file=prometheus.yml --storage.path=./data\n  \
             pharos server --config.file=prometheus.yml --object-store=s3://metrics/prod --web.listen-address=:9090\n  \
             AWS_ENDPOINT_URL=http://localhost:8333 AWS_ALLOW_HTTP=true pharos server --object-store=s3://test\n  \
             pharos server --init --object-store=s3://metrics/prod\n  \
             pharos server --join=TOKEN",
        )
}

fn args_of(flag: &'static Flag) -> Vec<Arg> {
    let mut arg = Arg::new(flag.name).long(flag.name);
    arg = match (flag.effect, flag.shown_default()) {
        (Effect::Used, "") => arg.help(flag.help),
        (Effect::Used, default) => arg.help(format!("{} Default {default}.", flag.help)),
        (Effect::Ignored(reason), _) => arg.help(format!("No effect: {reason}.")).help_heading(WITHOUT_EFFECT),
        (Effect::OldNameOf(new), _) => arg.help(format!("Deprecated, use --{new}.")).help_heading(WITHOUT_EFFECT),
        (Effect::Agent, _) => arg.hide(true),
    };
    if let Some(alias) = flag.alias {
        arg = arg.visible_alias(alias);
    }

    match flag.kind {
        Kind::Text(value) => vec![arg.value_name(value).action(ArgAction::Set).allow_hyphen_values(true)],
        Kind::Repeated(value) => vec![arg.value_name(value).action(ArgAction::Append)],
        Kind::Bool => {
            let negated = format!("no-{}", flag.name);
            vec![
                arg.action(ArgAction::SetTrue).overrides_with(negated.clone()),
                Arg::new(negated.clone()).long(negated).action(ArgAction::SetTrue).hide(true).overrides_with(flag.name),
            ]
        }
    }
}

impl ServerFlags {
    /// Builds the flags from the parsed command line.
    pub fn from_matches(matches: &ArgMatches) -> Result<Self, FlagError> {
        Self::with_defaults(matches, &FlagValues::new())
    }

    /// Like [`Self::from_matches`], with other defaults for some flags.
    pub fn with_defaults(matches: &ArgMatches, defaults: &FlagValues) -> Result<Self, FlagError> {
        reject_agent(matches)?;
        let text_of = |flag: &Flag| match defaults.get(flag.name) {
            Some(default) if !is_given(matches, flag) => default.clone(),
            // The API shows these texts.
            _ if flag.name == table::JOIN && is_given(matches, flag) => "<secret>".to_owned(),
            _ => text_in_force(matches, flag),
        };
        let mut texts: BTreeMap<String, String> = FLAGS
            .iter()
            .filter(|flag| flag.effect != Effect::Agent)
            .map(|flag| (flag.name.to_owned(), text_of(flag)))
            .collect();
        take_old_names(&mut texts);

        let is_unsaid = !FLAGS.iter().any(|flag| flag.name == table::DOWNSAMPLING && is_given(matches, flag));
        let mut flags = Self::from_texts(texts, FLAGS.iter().filter_map(|flag| warning(matches, flag)).collect())?;
        flags.is_query_memory_given =
            FLAGS.iter().any(|flag| flag.name == "query.max-memory" && is_given(matches, flag));
        flags.given = FLAGS.iter().filter(|flag| is_given(matches, flag)).map(|flag| flag.name).collect();
        flags.apply_default_exposure(matches);

        if is_unsaid {
            // A retention for downsampled data asks for that data. It would otherwise keep nothing.
            let has_retention = flags.node.downsampling.keep_ms.iter().any(Option::is_some);
            let is_on = has_retention || flags.node.has_bucket();
            flags.node.downsampling.is_on = is_on;
            flags.node.downsampling.yields_to_size = !has_retention;
            flags.texts.insert(table::DOWNSAMPLING.to_owned(), is_on.to_string());
        }
        Ok(flags)
    }

    fn from_texts(mut texts: BTreeMap<String, String>, mut warnings: Vec<String>) -> Result<Self, FlagError> {
        // Also list the flags under their Prometheus names, which tools look up.
        for (alias, name) in FLAGS.iter().filter_map(|flag| Some((flag.alias?, flag.name))) {
            texts.insert(alias.to_owned(), texts[name].clone());
        }

        let read = FlagReader(&texts);
        let chosen =
            features::choose(&texts["enable-feature"]).map_err(|reason| read.error("enable-feature", reason))?;
        warnings.extend(chosen.warnings);
        let auto_reload = read.bool("config.auto-reload") || chosen.features.iter().any(|name| name == AUTO_RELOAD);

        let external_url = texts["web.external-url"].clone();
        let external_prefix = external_prefix(&external_url)?;
        let route_prefix = match texts["web.route-prefix"].as_str() {
            "" => external_prefix.clone(),
            given => prefix(given),
        };
        let senders = |flag: &'static str| if read.bool(flag) { Senders::Anybody } else { Senders::Nobody };

        Ok(Self {
            config_file: PathBuf::from(&texts["config.file"]),
            config_auto_reload: if auto_reload { Some(read.duration("config.auto-reload-interval")?) } else { None },
            listen_addresses: texts["web.listen-address"].split(',').map(str::to_owned).collect(),
            web_config_file: Some(&texts["web.config.file"]).filter(|path| !path.is_empty()).map(PathBuf::from),
            web_open_health_checks: read.bool("web.open-health-checks"),
            auth_operator_token_file: Some(&texts["auth.operator-token-file"])
                .filter(|path| !path.is_empty())
                .map(PathBuf::from),
            auth_required: read.bool("auth.required"),
            recovery_key: None,
            certificate_lifetime: secured::certificate_lifetime(&read)?,
            web_read_timeout: read.duration("web.read-timeout")?,
            web_connections_max: read.number_unless_empty("web.max-connections", 1)?,
            web_shutdown_delay: read.duration_unless_zero("web.shutdown-delay")?,
            web_shutdown_timeout: read.duration("web.shutdown-timeout")?,
            // Without an external URL, no proxy is assumed to rewrite the path.
            web_external_prefix: if external_url.is_empty() { route_prefix.clone() } else { external_prefix },
            web_route_prefix: route_prefix,
            web_external_url: external_url,
            web_lifecycle: read.bool("web.enable-lifecycle"),
            web_admin_api: read.bool("web.enable-admin-api"),
            web_remote_write: senders(REMOTE_WRITE_RECEIVER),
            web_imports: senders(REMOTE_WRITE_RECEIVER),
            web_otlp: senders(OTLP_RECEIVER),
            web_mimir_api: read.bool("web.enable-mimir-api"),
            web_pushgateway: read.bool("web.enable-pushgateway"),
            web_page_title: texts["web.page-title"].clone(),
            web_cors_origin: read.origin("web.cors.origin")?,
            node: node::read_node(&read, &chosen.features)?,
            out_of_order_window_default: PromDuration::from_secs(24 * 3600),
            remote_read: ReadLimits {
                samples_max: Some(read.number("storage.remote.read-sample-limit", 0)?).filter(|max| *max > 0),
                concurrent_max: Some(read.number("storage.remote.read-concurrent-limit", 0)?).filter(|max| *max > 0),
                frame_bytes_max: read.number("storage.remote.read-max-bytes-in-frame", 0)?,
            },
            query_lookback: read.duration("query.lookback-delta")?,
            lookup_default_range: read.duration_unless_zero("web.metadata.default-time-range")?,
            query_resolution: read.resolution("query.resolution")?,
            query_timeout: read.duration("query.timeout")?,
            query_concurrency_max: read.number("query.max-concurrency", 1)?,
            query_records_usage: read.bool("query.record-usage"),
            query_usage_interval: read.duration("query.usage-interval")?,
            query_demotes_busy_tenants: read.bool("query.demote-busy-tenants"),
            query_queued_per_tenant_max: Some(read.number("query.max-queued-per-tenant", 0)?).filter(|max| *max > 0),
            query_samples_max: read.number("query.max-samples", 1)? as u64,
            query_memory_bytes_max: read.memory("query.max-memory")?,
            query_total_memory_bytes: read.memory_unless_empty("query.max-total-memory")?,
            is_query_memory_given: false,
            given: BTreeSet::new(),
            memory_limit_bytes: read.memory_limit("memory.limit")?,
            head_memory_bytes: read.memory_unless_empty("storage.head.max-memory")?,
            alert_memory_bytes: read.memory_unless_empty("alerts.max-memory")?,
            query_results_cache_bytes: usize::try_from(read.bytes("query.results-cache.bytes")?).unwrap_or(usize::MAX),
            self_monitoring: read.bool("cluster.self-monitoring"),
            rules_run_in_emergency: read.bool("rules.emergency-evaluation"),
            rules_outage: OutageOptions {
                tolerance_ms: read.milliseconds("rules.alert.for-outage-tolerance")? as i64,
                grace_ms: read.milliseconds("rules.alert.for-grace-period")? as i64,
            },
            rules_side_by_side_max: Some(read.number("rules.max-concurrent-evals", 0)?)
                .filter(|max| *max > 0 && chosen.features.iter().any(|name| name == CONCURRENT_RULES)),
            notifications: remote_alertmanagers::Options {
                queue_capacity: read.number("alertmanager.notification-queue-capacity", 0)?,
                batch_size: match read.number("alertmanager.notification-batch-size", 0)? {
                    0 => 256,
                    size => size,
                },
                is_dry_run: read.bool(alertmanager::ALERTS_DRY_RUN),
                drains: read.bool("alertmanager.drain-notification-queue-on-shutdown"),
                resend_delay_ms: read.milliseconds("rules.alert.resend-delay")? as i64,
            },
            alertmanager: AlertmanagerFlags::read(&read, &chosen.features)?,
            kubernetes: KubernetesFlags::read(&read)?,
            features: chosen.features,
            log_level: read.one_of("log.level", &["debug", "info", "warn", "error"])?,
            log_format: match read.one_of("log.format", &["logfmt", "json"])?.as_str() {
                "json" => crate::log::Format::Json,
                _ => crate::log::Format::Logfmt,
            },
            texts,
            warnings,
        })
    }

    pub fn feature(&self, name: &str) -> bool {
        debug_assert!(FEATURES.contains(&name), "unknown feature");
        self.features.iter().any(|feature| feature == name)
    }

    /// Returns whether start timestamps are read at all.
    pub fn reads_starts(&self) -> bool {
        self.node.start_timestamps != StartTimestampMode::default()
    }
}

fn text_in_force(matches: &ArgMatches, flag: &Flag) -> String {
    match flag.kind {
        Kind::Text(_) => matches.get_one::<String>(flag.name).cloned(),
        Kind::Repeated(_) => {
            matches.get_many::<String>(flag.name).map(|all| all.cloned().collect::<Vec<_>>().join(","))
        }
        Kind::Bool if matches.get_flag(flag.name) => Some("true".into()),
        Kind::Bool if matches.get_flag(&format!("no-{}", flag.name)) => Some("false".into()),
        Kind::Bool => None,
    }
    .unwrap_or_else(|| flag.default.to_owned())
}

fn is_given(matches: &ArgMatches, flag: &Flag) -> bool {
    match flag.kind {
        Kind::Bool => matches.get_flag(flag.name) || matches.get_flag(&format!("no-{}", flag.name)),
        Kind::Text(_) | Kind::Repeated(_) => matches.contains_id(flag.name),
    }
}

fn warning(matches: &ArgMatches, flag: &Flag) -> Option<String> {
    let text = match flag.effect {
        Effect::Used | Effect::Agent => return None,
        Effect::Ignored(reason) => format!("--{} has no effect: {reason}", flag.name),
        Effect::OldNameOf(new) => format!("--{} is deprecated, use --{new}", flag.name),
    };
    is_given(matches, flag).then_some(text)
}

/// Copies the value of each deprecated flag to its replacement, unless the replacement is set.
fn take_old_names(texts: &mut BTreeMap<String, String>) {
    for flag in FLAGS {
        let Effect::OldNameOf(new) = flag.effect else { continue };
        if texts[new].is_empty() {
            texts.insert(new.to_owned(), texts[flag.name].clone());
        }
    }
}

fn reject_agent(matches: &ArgMatches) -> Result<(), FlagError> {
    if matches.get_flag(AGENT) {
        return Err(FlagError::Agent);
    }
    let given = FLAGS.iter().filter(|flag| flag.effect == Effect::Agent && is_given(matches, flag));
    let given: Vec<String> = given.map(|flag| format!("--{}", flag.name)).collect();
    if given.is_empty() { Ok(()) } else { Err(FlagError::AgentOnly(given)) }
}

/// Returns the path of the external URL as a prefix.
fn external_prefix(external_url: &str) -> Result<String, FlagError> {
    if external_url.is_empty() {
        return Ok(String::new());
    }
    let uri: http::Uri = external_url.parse().map_err(|error| FlagError::Value {
        flag: "web.external-url",
        value: external_url.to_owned(),
        reason: format!("not a URL: {error}"),
    })?;
    Ok(prefix(uri.path()))
}

/// Normalizes a path for use as a prefix: either empty, or like `/a/b` with a leading slash and no trailing slash.
fn prefix(path: &str) -> String {
    match path.trim_matches('/') {
        "" => String::new(),
        trimmed => format!("/{trimmed}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn parse(args: &[&str]) -> Result<ServerFlags, String> {
        let matches =
            command().try_get_matches_from([&["server"], args].concat()).map_err(|error| error.kind().to_string())?;
        ServerFlags::from_matches(&matches).map_err(|error| error.to_string())
    }

    #[test]
    fn defaults_are_those_of_prometheus() {
        let flags = parse(&[]).unwrap();
        assert_eq!(flags.texts["query.timeout"], "2m");
        assert_eq!(flags.query_samples_max, 50_000_000);
        assert_eq!(flags.query_results_cache_bytes, 32 << 20);
        assert!(!flags.web_lifecycle);
        assert!(flags.warnings.is_empty());
    }

    #[test]
    fn kingpin_habits_work() {
        let flags = parse(&[
            "--storage.tsdb.path=/tmp/x",
            "--no-web.enable-remote-write-receiver",
            "--web.enable-lifecycle",
            "--web.listen-address=:1",
            "--web.listen-address",
            "[::1]:2",
        ])
        .unwrap();
        assert_eq!(flags.node.storage_path, PathBuf::from("/tmp/x"));
        assert!(flags.web_lifecycle && flags.web_remote_write == Senders::Nobody);
        assert_eq!(flags.listen_addresses, [":1", "[::1]:2"]);
    }

    #[test]
    fn go_only_flags_warn_and_unknown_ones_fail() {
        let flags = parse(&["--auto-gomemlimit.ratio=0.8", "--no-auto-gomaxprocs"]).unwrap();
        assert_eq!(flags.warnings.len(), 2, "{:?}", flags.warnings);
        assert!(parse(&["--no-such-flag"]).is_err());
    }

    #[test]
    fn a_bad_value_names_its_flag_and_reason() {
        for (arg, error) in [
            ("--query.timeout=1", "--query.timeout=1: not a valid duration string: \"1\""),
            ("--log.level=loud", "--log.level=loud: must be one of debug, info, warn, error"),
            (
                "--query.max-memory=1X",
                "--query.max-memory=1X: units: unknown unit X in 1X: the valid units are B, KB, MB, GB, TB, PB and \
                 EB, or B, KiB, MiB, GiB, TiB, PiB and EiB",
            ),
            ("--query.max-memory=0", "--query.max-memory=0: must be above zero"),
            ("--query.max-total-memory=0", "--query.max-total-memory=0: must be above zero"),
            ("--memory.limit=512B", "--memory.limit=512B: must be at least 64MB"),
            ("--storage.head.max-memory=0", "--storage.head.max-memory=0: must be above zero"),
            ("--cluster.partitions=0", "--cluster.partitions=0: must be at least 1"),
        ] {
            assert_eq!(parse(&[arg]).unwrap_err(), error);
        }
    }

    #[test]
    fn the_features_of_repeated_flags_apply() {
        let flags = parse(&["--enable-feature=type-and-unit-labels", "--enable-feature=promql-at-modifier"]).unwrap();
        assert_eq!(flags.warnings.len(), 1);
        assert!(flags.feature("type-and-unit-labels") && !flags.feature("extra-scrape-metrics"));
    }

    #[test]
    fn files_outlive_the_longest_query() {
        let delay = |args: &[&str]| parse(args).map(|flags| flags.node.object_delete_delay.as_secs());
        assert_eq!(delay(&[]), Ok(15 * 60));
        assert_eq!(delay(&["--query.timeout=1h"]), Ok(65 * 60));
        assert_eq!(delay(&["--query.timeout=20s", "--object-store.delete-delay=21s"]), Ok(21));
        assert!(delay(&["--object-store.delete-delay=2m"]).unwrap_err().contains("must be above --query.timeout"));
    }

    #[test]
    fn the_wal_is_shipped_by_default_unless_the_store_is_in_the_storage_path() {
        let secs = |args: &[&str]| parse(args).unwrap().node.ship_interval.map(|interval| interval.as_secs());
        assert_eq!(secs(&["--object-store=s3://b"]), Some(120));
        assert_eq!(secs(&["--storage.path=/data", "--object-store=file:///data-2"]), Some(120));
        assert_eq!(secs(&["--storage.path=/data", "--object-store=file:///data/objects"]), None);
        assert_eq!(secs(&[]), None);
        assert_eq!(secs(&["--object-store.ship-interval=30s"]), Some(30));
        assert_eq!(secs(&["--object-store=s3://b", "--object-store.ship-interval=0"]), None);
        assert!(parse(&["--object-store.ship-interval=often"]).unwrap_err().contains("ship-interval"));
    }

    #[test]
    fn a_bucket_is_downsampled_unless_its_size_is_bound() {
        let is_on = |args: &[&str]| parse(args).unwrap().node.downsampling.makes_copies(false);
        let bucket = "--object-store=s3://b";
        assert!(is_on(&[bucket]) && is_on(&["--storage.downsampling"]));
        assert!(!is_on(&[]) && !is_on(&["--object-store=file:///b"]));
        assert!(!is_on(&[bucket, "--no-storage.downsampling"]));
        let with_size = |args: &[&str]| parse(args).unwrap().node.downsampling.makes_copies(true);
        assert!(!with_size(&[bucket]) && with_size(&[bucket, "--storage.downsampling"]));
    }

    #[test]
    fn a_retention_of_zero_is_not_set() {
        let retention =
            |args: &[&str]| parse(args).map(|flags| (flags.node.retention_time, flags.node.retention_bytes)).unwrap();
        assert_eq!(retention(&["--storage.tsdb.retention.time=0s", "--storage.tsdb.retention.size=0"]), (None, None));
        assert_eq!(retention(&["--storage.tsdb.retention.size=1.5GB"]), (None, Some(1536 << 20)));
        assert!(parse(&["--storage.tsdb.retention.size=-1GB"]).unwrap_err().ends_with("must not be negative"));
    }

    #[test]
    fn the_old_name_of_retention_counts_unless_the_new_one_is_given() {
        let day = Duration::from_secs(24 * 3600);
        let old = parse(&["--storage.tsdb.retention=3d"]).unwrap();
        assert_eq!((old.node.retention_time, old.warnings.len()), (Some(3 * day), 1));
        let both = parse(&["--storage.tsdb.retention=3d", "--storage.tsdb.retention.time=5d"]).unwrap();
        assert_eq!(both.node.retention_time, Some(5 * day));
    }

    #[test]
    fn flags_of_the_agent_are_named() {
        assert_eq!(
            parse(&["--storage.agent.path=x", "--storage.agent.no-lockfile"]).unwrap_err(),
            "The following flag(s) can only be used in agent mode: [\"--storage.agent.path\", \"--storage.agent.no-lockfile\"]"
        );
        assert!(parse(&["--agent"]).unwrap_err().starts_with("--agent: "));
    }

    #[test]
    fn a_repeated_flag_that_does_nothing_is_taken() {
        let accepted = "--web.remote-write-receiver.accepted-protobuf-messages";
        let flags = parse(&[accepted, "prometheus.WriteRequest", accepted, "io.prometheus.write.v2.Request"]).unwrap();
        assert_eq!(flags.warnings.len(), 1, "{:?}", flags.warnings);
    }

    #[test]
    fn the_route_prefix_comes_from_the_external_url() {
        let prefixes = |args: &[&str]| {
            let flags = parse(args).unwrap();
            (flags.web_route_prefix, flags.web_external_prefix)
        };
        let both = |route: &str, external: &str| (route.to_owned(), external.to_owned());
        assert_eq!(prefixes(&[]), both("", ""));
        assert_eq!(prefixes(&["--web.external-url=http://x/prom/"]), both("/prom", "/prom"));
        assert_eq!(prefixes(&["--web.external-url=http://x/prom/", "--web.route-prefix=/"]), both("", "/prom"));
        assert_eq!(prefixes(&["--web.route-prefix=a/b/"]), both("/a/b", "/a/b"));
    }
}
