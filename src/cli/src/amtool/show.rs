//! Formats Alertmanager responses as `--output` selects, byte for byte as amtool prints them.

use std::fmt::Write as _;

use pharos_alertmanager::matcher::{DisplayMatcher, matcher};
use pharos_alertmanager::mute::silence::VERIFIED_AUTHOR;
use pharos_model::labels::quote;
use pharos_model::matcher::MatchOp;
use pharos_template::format_time;
use serde::Serialize;

use super::columns::align;
use super::model::{Alert, ClusterStatus, KnownSilence, Labels, Matcher, Status, Time};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Output {
    Simple,
    Extended,
    Json,
}

/// Output settings.
#[derive(Clone, Debug)]
pub(super) struct Show {
    pub output: Output,
    /// A Go time layout, which shows how the reference time 2006-01-02 15:04:05 is written.
    pub date_format: String,
}

impl Show {
    pub(super) fn alerts(&self, alerts: &mut [Alert]) -> String {
        if self.output == Output::Json {
            return json(alerts);
        }

        alerts.sort_by_key(|alert| alert.starts_at);
        let mut text = match self.output {
            Output::Extended => "Labels\tAnnotations\tStarts At\tEnds At\tGenerator URL\tState\t\n",
            _ => "Alertname\tStarts At\tSummary\tState\t\n",
        }
        .to_owned();

        for alert in alerts {
            let start = self.date(alert.starts_at);
            let state = &alert.status.state;
            let cells = if self.output == Output::Extended {
                let labels = pairs(&alert.labels);
                let annotations = pairs(&alert.annotations);
                let end = self.date(alert.ends_at);
                format!("{labels}\t{annotations}\t{start}\t{end}\t{}", alert.generator_url)
            } else {
                let text_of = |texts: &Labels, name| texts.get(name).cloned().unwrap_or_default();
                format!("{}\t{start}\t{}", text_of(&alert.labels, "alertname"), text_of(&alert.annotations, "summary"))
            };
            text += &format!("{cells}\t{state}\t\n");
        }

        align(&text)
    }

    pub(super) fn silences(&self, silences: &mut [KnownSilence]) -> String {
        if self.output == Output::Json {
            return json(silences);
        }

        silences.sort_by_key(|known| known.silence.ends_at);
        let mut text = match self.output {
            Output::Extended => "ID\tMatchers\tStarts At\tEnds At\tUpdated At\tCreated By\tComment\t\n",
            _ => "ID\tMatchers\tEnds At\tCreated By\tComment\t\n",
        }
        .to_owned();

        for KnownSilence { id, updated_at, silence, .. } in silences {
            let matchers: Vec<String> = silence.matchers.iter().map(shown).collect();
            let end = self.date(silence.ends_at);
            let cells = if self.output == Output::Extended {
                let start = self.date(silence.starts_at);
                let updated = self.date(*updated_at);
                format!("{{{}}}\t{start}\t{end}\t{updated}", matchers.join(","))
            } else {
                format!("{}\t{end}", matchers.join(" "))
            };
            let verified =
                silence.annotations.get(VERIFIED_AUTHOR).map(|name| format!(" (as {name})")).unwrap_or_default();
            text += &format!("{id}\t{cells}\t{}{verified}\t{}\t\n", silence.created_by, silence.comment);
        }

        align(&text)
    }

    pub(super) fn cluster(&self, cluster: &mut ClusterStatus) -> String {
        if self.output == Output::Json {
            return json(cluster);
        }
        let mut text = format!("Cluster Status:\t{}\nNode Name:\t{}\n", cluster.status, cluster.name);
        if self.output == Output::Extended {
            cluster.peers.sort_by_key(|peer| peer.address.parse::<std::net::SocketAddr>().ok());
            text += "\nAddress\tName\n";
            for peer in &cluster.peers {
                text += &format!("{}\t{}\t\n", peer.address, peer.name);
            }
        }
        align(&text)
    }

    pub(super) fn config(&self, status: &Status) -> String {
        let mut text = match self.output {
            Output::Json => return json(status),
            Output::Simple | Output::Extended => format!("{}\n", status.config.original),
        };

        if self.output == Output::Extended {
            let version = &status.version_info;
            for (name, value) in [
                ("buildUser", &version.build_user),
                ("goVersion", &version.go_version),
                ("revision", &version.revision),
                ("version", &version.version),
                ("branch", &version.branch),
                ("buildDate", &version.build_date),
            ] {
                let _ = writeln!(text, "{name} {value}");
            }
            text += &format!("uptime {}\n", status.uptime);
        }

        text
    }

    fn date(&self, time: Time) -> String {
        format_time(time.0, &self.date_format)
    }
}

/// Serializes to JSON as Go does, escaping the characters that could terminate a script in an HTML page.
fn json(value: &(impl Serialize + ?Sized)) -> String {
    let text = serde_json::to_string(value).expect("texts and lists are JSON");
    let mut out = String::with_capacity(text.len() + 1);
    for c in text.chars() {
        // In JSON these characters occur only inside strings, so they can be escaped everywhere.
        match c {
            '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => {
                let _ = write!(out, "\\u{:04x}", c as u32);
            }
            _ => out.push(c),
        }
    }
    out.push('\n');
    out
}

fn pairs(labels: &Labels) -> String {
    let mut pairs: Vec<String> = labels.iter().map(|(name, value)| format!("{name}=\"{value}\"")).collect();
    pairs.sort();
    pairs.join(" ")
}

fn shown(api_matcher: &Matcher) -> String {
    let op = match (api_matcher.is_regex, api_matcher.is_equal.unwrap_or(true)) {
        (false, true) => MatchOp::Equal,
        (false, false) => MatchOp::NotEqual,
        (true, true) => MatchOp::Regex,
        (true, false) => MatchOp::NotRegex,
    };
    match matcher(op, &api_matcher.name, &api_matcher.value) {
        Ok(matcher) => DisplayMatcher(&matcher).to_string(),
        // Another server may accept regular expressions that do not compile here.
        Err(_) => format!("{}{}{}", api_matcher.name, op.as_str(), quote(&api_matcher.value)),
    }
}
