//! The flags of the built-in Alertmanager. They have the Alertmanager's names, except where a name could be mistaken
//! for a setting of the TSDB.

use std::path::PathBuf;
use std::time::Duration;

use pharos_alertmanager::alerts::store;
use pharos_alertmanager::matcher::Grammar;
use pharos_alertmanager::mute::silence::SilenceLimits;

use super::{FlagError, FlagReader};

/// The settings for notifications, silences and posted alerts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlertmanagerFlags {
    /// The `alertmanager.yml`. Without one, the cluster sends no notifications itself.
    pub config_file: Option<PathBuf>,
    /// The grammar for matchers, both in the configuration file and in requests.
    pub grammar: Grammar,
    pub alerts: store::Limits,
    /// The interval at which resolved alerts are garbage-collected.
    pub alerts_gc_interval: Duration,
    /// The limits of silences. Their retention also applies to the notification log.
    pub silences: SilenceLimits,
    /// Whether changes to silences are logged.
    pub silences_logged: bool,
    /// Whether notifications and silences are stored as series.
    pub records_history: bool,
    /// How long a starting node waits for its peers before it sends notifications on its own.
    pub settle_timeout: Duration,
    /// How long a starting node holds back notifications. Only `pharos alertmanager` has a flag for it.
    pub start_delay: Duration,
    /// Whether alerts are only routed, and never sent.
    pub is_dry_run: bool,
}

pub(super) const CONFIG_FILE: &str = "alertmanager.config.file";
pub(super) const RETENTION: &str = "alertmanager.retention";
pub(super) const ALERTS_DRY_RUN: &str = "alerts.dry-run";
pub(super) const ALERTS_GC_INTERVAL: &str = "alerts.gc-interval";
pub(super) const ALERTS_HISTORY: &str = "alerts.history";
pub(super) const ALERTS_PER_NAME: &str = "alerts.per-alertname-limit";
pub(super) const ALERTS_TOTAL_SIZE: &str = "alerts.max-total-size";
pub(super) const SILENCES_MAX: &str = "silences.max-silences";
pub(super) const SILENCE_BYTES_MAX: &str = "silences.max-silence-size-bytes";
pub(super) const SILENCES_LOGGED: &str = "log.silences";
pub(super) const SETTLE_TIMEOUT: &str = "cluster.settle-timeout";
/// The features that select the matcher grammar.
pub(super) const UTF8_MATCHERS: &str = "utf8-strict-mode";
pub(super) const CLASSIC_MATCHERS: &str = "classic-mode";

impl AlertmanagerFlags {
    pub(super) fn read(read: &FlagReader<'_>, features: &[String]) -> Result<Self, FlagError> {
        let config_file = Some(&read.0[CONFIG_FILE]).filter(|path| !path.is_empty()).map(PathBuf::from);
        Ok(Self {
            config_file,
            grammar: grammar(features).map_err(|reason| read.error("enable-feature", reason))?,
            alerts: store::Limits {
                per_alertname: read.limit(ALERTS_PER_NAME)?,
                total_bytes: read.bytes(ALERTS_TOTAL_SIZE)? as usize,
                count: 0,
            },
            alerts_gc_interval: read.duration(ALERTS_GC_INTERVAL)?,
            silences: SilenceLimits {
                retention_ms: read.duration(RETENTION)?.as_millis() as i64,
                silences: read.limit(SILENCES_MAX)?,
                silence_bytes: read.limit(SILENCE_BYTES_MAX)?,
            },
            silences_logged: read.bool(SILENCES_LOGGED),
            records_history: read.bool(ALERTS_HISTORY),
            settle_timeout: Duration::from_millis(read.milliseconds(SETTLE_TIMEOUT)?),
            start_delay: Duration::ZERO,
            is_dry_run: read.bool(ALERTS_DRY_RUN),
        })
    }
}

/// Returns the matcher grammar that these features select.
pub fn grammar(features: &[impl AsRef<str>]) -> Result<Grammar, &'static str> {
    let has = |name| features.iter().any(|feature| feature.as_ref() == name);
    match (has(UTF8_MATCHERS), has(CLASSIC_MATCHERS)) {
        (true, true) => Err("cannot have both classic and UTF-8 strict mode enabled"),
        (true, false) => Ok(Grammar::Utf8),
        (false, true) => Ok(Grammar::Classic),
        (false, false) => Ok(Grammar::Either),
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::parse;
    use super::*;

    fn read(args: &[&str]) -> Result<AlertmanagerFlags, String> {
        parse(args).map(|flags| flags.alertmanager)
    }

    #[test]
    fn defaults_are_those_of_the_alertmanager() {
        let expected = AlertmanagerFlags {
            config_file: None,
            grammar: Grammar::Either,
            alerts: store::Limits::default(),
            alerts_gc_interval: Duration::from_secs(30 * 60),
            silences: SilenceLimits::default(),
            silences_logged: false,
            records_history: false,
            settle_timeout: Duration::from_secs(60),
            start_delay: Duration::ZERO,
            is_dry_run: false,
        };
        assert_eq!(read(&[]), Ok(expected));
    }

    #[test]
    fn limits_of_zero_and_less_are_none() {
        let flags = read(&["--silences.max-silences=-1", "--alerts.per-alertname-limit=100"]).unwrap();
        assert_eq!((flags.silences.silences, flags.alerts.per_alertname), (0, 100));
        let error = read(&["--silences.max-silence-size-bytes=many"]).unwrap_err();
        assert_eq!(error, "--silences.max-silence-size-bytes=many: not a number");
    }

    #[test]
    fn features_choose_how_matchers_are_read() {
        assert_eq!(read(&["--enable-feature=classic-mode"]).unwrap().grammar, Grammar::Classic);
        let error = read(&["--enable-feature=classic-mode,utf8-strict-mode"]).unwrap_err();
        assert!(error.ends_with("cannot have both classic and UTF-8 strict mode enabled"), "{error}");
    }

    #[test]
    fn the_retention_of_samples_is_another() {
        let flags = parse(&["--alertmanager.retention=1d"]).unwrap();
        assert_eq!((flags.alertmanager.silences.retention_ms, flags.node.retention_time), (86_400_000, None));
    }
}
