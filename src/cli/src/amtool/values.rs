//! Parses command line values: labels, times and durations.

use chrono::{DateTime, TimeDelta};
use clap::ArgMatches;
use pharos_alertmanager::matcher::{Grammar, parse_matcher};
use pharos_model::labels::quote;
use pharos_model::matcher::{MatchOp, Matcher};
use pharos_model::{duration, go_duration};

use super::model::{Labels, Time};

/// Returns all values of a repeated argument.
pub(super) fn all(matches: &ArgMatches, name: &str) -> Vec<String> {
    matches.get_many::<String>(name).into_iter().flatten().cloned().collect()
}

/// Returns the value of an argument. An empty value counts as absent, because scripts pass one for an unset variable.
pub(super) fn one<'m>(matches: &'m ArgMatches, name: &str) -> Option<&'m str> {
    matches.get_one::<String>(name).map(String::as_str).filter(|text| !text.is_empty())
}

/// Returns the matchers as they were typed. If the first one does not parse, it is taken to be an alert name.
pub(super) fn matcher_texts(matches: &ArgMatches, name: &str, grammar: Grammar) -> Vec<String> {
    let mut texts = all(matches, name);
    if let Some(first) = texts.first_mut().filter(|first| parse_matcher(first, grammar).is_err()) {
        *first = format!("alertname={}", quote(first));
    }
    texts
}

pub(super) fn matchers(texts: &[String], grammar: Grammar) -> anyhow::Result<Vec<Matcher>> {
    texts.iter().map(|text| Ok(parse_matcher(text, grammar)?.value)).collect()
}

/// Parses `name=value` pairs. `what` names them in the error message.
pub(super) fn labels(what: &str, texts: &[String], grammar: Grammar) -> anyhow::Result<Labels> {
    let pairs = matchers(texts, grammar)?;
    if pairs.iter().any(|pair| pair.op != MatchOp::Equal) {
        anyhow::bail!("{what} must be specified as key=value pairs");
    }
    Ok(pairs.into_iter().map(|pair| (pair.name, pair.value)).collect())
}

pub(super) fn time(matches: &ArgMatches, name: &str) -> anyhow::Result<Option<Time>> {
    let Some(text) = one(matches, name) else { return Ok(None) };
    let time = DateTime::parse_from_rfc3339(text)
        .map_err(|error| anyhow::anyhow!("--{name}={text}: {error}, write it as 2006-01-02T15:04:05-07:00"))?;
    Ok(Some(Time(time)))
}

/// Parses a duration in the syntax of Prometheus (`1d`) or Go (`1.5h`).
pub(super) fn span(text: &str) -> anyhow::Result<TimeDelta> {
    match (duration::parse_ms(text), go_duration::parse_ns(text)) {
        (Ok(ms), _) => Ok(TimeDelta::milliseconds(ms)),
        (_, Ok(ns)) => Ok(TimeDelta::nanoseconds(ns)),
        (Err(error), _) => Err(error.into()),
    }
}

/// Returns `start` plus the duration in `text`.
pub(super) fn after(start: Time, text: &str) -> anyhow::Result<Time> {
    let span = span(text)?;
    if span.is_zero() {
        anyhow::bail!("silence duration must be greater than 0");
    }
    let end =
        start.0.checked_add_signed(span).ok_or_else(|| anyhow::anyhow!("{text}: the end time is out of range"))?;
    Ok(Time(end))
}
