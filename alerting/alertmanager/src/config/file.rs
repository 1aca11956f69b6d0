//! The top-level sections of the file, and validation across them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use pharos_config::block::Validate as _;
use pharos_config::scalar::join_dir;
use pharos_model::labels::quote;
use pharos_yaml::Position;
use pharos_yaml::decode::{Located, section};

use super::matchers::MatcherParser;
use super::route::Names;
use super::{Config, Global, TimeInterval, Tracing, Value, inhibit, receiver, route};
use crate::matcher::Grammar;

section! {
    struct RawConfig as "config.plain" {
        "global" global: Option<Global>,
        "route" route: Option<Located<route::RawRoute>>,
        "inhibit_rules" inhibit_rules: Vec<Located<inhibit::RawInhibitRule>>,
        "receivers" receivers: Vec<receiver::RawReceiver>,
        "templates" templates: Vec<String>,
        "mute_time_intervals" mute_time_intervals: Vec<Located<RawTimeIntervals>>,
        "time_intervals" time_intervals: Vec<Located<RawTimeIntervals>>,
        "tracing" tracing: Option<Tracing>,
        // The Alertmanager has this behind a feature flag. It is accepted here and ignored.
        "event_recorder" event_recorder: Value,
    }
}

section! {
    struct RawTimeIntervals as "config.plain" {
        "name" name: String,
        "time_intervals" entries: Vec<TimeInterval>,
    }
}

impl RawConfig {
    /// Fills in missing receiver settings from `global`, checks names, and compiles matchers.
    pub(super) fn complete(self, dir: &Path, grammar: Grammar) -> Result<Config, (Position, String)> {
        let mut global = self.global.unwrap_or_default();

        let mut names = Names { receivers: BTreeSet::new(), intervals: BTreeSet::new() };
        let mut receivers = Vec::with_capacity(self.receivers.len());
        for receiver in self.receivers {
            if !names.receivers.insert(receiver.name.clone()) {
                let message = format!("notification config name {} is not unique", quote(&receiver.name));
                return Err((receiver.position, message));
            }
            receivers.push(receiver.complete(&global, dir)?);
        }

        if let Some(http) = &mut global.http_config {
            http.set_directory(dir);
        }

        let mut time_intervals = BTreeMap::new();
        for (kind, list) in [("mute time interval", self.mute_time_intervals), ("time interval", self.time_intervals)] {
            for Located { value: RawTimeIntervals { name, entries }, position } in list {
                if name.is_empty() {
                    return Err((position, format!("missing name in {kind}")));
                }
                if time_intervals.insert(name.clone(), entries).is_some() {
                    return Err((position, format!("{kind} {} is not unique", quote(&name))));
                }
            }
        }
        names.intervals = time_intervals.keys().cloned().collect();

        let mut matcher_parser = MatcherParser { grammar, warnings: Vec::new() };
        let mut inhibit_rules = Vec::with_capacity(self.inhibit_rules.len());
        for Located { value, position } in self.inhibit_rules {
            inhibit_rules.push(value.compile(position, &mut matcher_parser)?);
        }

        let Some(Located { value: root, position }) = self.route else {
            return Err(((0, 0), "no route provided in config".to_owned()));
        };
        let route = root.root(position, &mut matcher_parser, &names)?;

        let mut templates = self.templates;
        templates.iter_mut().for_each(|pattern| join_dir(dir, pattern));
        let tracing = self.tracing;
        let warnings = matcher_parser.warnings;
        let receiver_digests = BTreeMap::new();
        Ok(Config {
            global,
            route,
            inhibit_rules,
            receivers,
            receiver_digests,
            templates,
            time_intervals,
            tracing,
            warnings,
        })
    }
}
