//! Collects the expressions to compare, from rules and from a query log.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead, BufReader, Cursor, Read as _};
use std::path::Path;

use anyhow::ensure;
use pharos_model::text::{decode, is_utf16};
use serde_json::Value;

use super::refusal::{Unanswered, optional};
use super::side::Sides;
use crate::fields::text;
use crate::inventory;

/// The number of different queries in a log whose frequency is counted.
const COUNTED_MAX: usize = 100_000;

#[derive(Debug, Default)]
pub(super) struct Expressions {
    /// The names of the rules, by expression.
    pub rules: BTreeMap<String, BTreeSet<String>>,
    /// The expressions of the recording rules, by the name of their metric.
    pub recorded: BTreeMap<String, BTreeSet<String>>,
    /// Why the rules are unknown, if they are.
    pub rules_error: Option<Unanswered>,
    pub logged: Vec<String>,
    /// Describes the parts of the log that are not compared.
    pub left_out: Vec<String>,
}

impl Expressions {
    pub(super) async fn read_rules(&mut self, sides: &Sides) {
        self.rules_error = self.add_rules(sides).await.err();
    }

    async fn add_rules(&mut self, sides: &Sides) -> Result<(), Unanswered> {
        // The check of the rules reports if the old system lacks the route.
        let old = optional(sides.old.get("rules").await)?.unwrap_or_default();
        let new = sides.new.rules().await?;
        let mut rules = inventory::rules(&new);
        rules.extend(inventory::rules(&old));
        for rule in rules.into_values() {
            let name = text(&rule["name"]);
            let query = text(&rule["query"]);
            self.rules.entry(query.to_owned()).or_default().insert(name.to_owned());
            if rule["type"] == "recording" {
                self.recorded.entry(name.to_owned()).or_default().insert(query.to_owned());
            }
        }
        Ok(())
    }

    /// Keeps the most frequent queries that do not come from rules.
    pub(super) fn read_log(&mut self, path: &Path, queries_max: usize) -> anyhow::Result<()> {
        let mut counts = BTreeMap::<String, u64>::new();
        let mut has_rules = false;
        let mut unread = 0_u64;
        let mut undecoded = 0_u64;
        for line in open(path)?.split(b'\n') {
            // A log that was truncated in its rotation begins with zeros, and a crash can leave half a line.
            let line = line?.into_iter().skip_while(|byte| *byte == 0).collect();
            let Ok(line) = decode(line) else {
                undecoded += 1;
                continue;
            };
            ensure!(line.trim() != "[" && !line.starts_with("[{"), "it is a JSON array: convert it with `jq -c '.[]'`");
            let entry = serde_json::from_str::<Value>(&line).ok().filter(Value::is_object);
            match entry.as_ref().map_or(Some(line.trim()), |entry| entry["params"]["query"].as_str()) {
                _ if entry.as_ref().is_some_and(|entry| entry["ruleGroup"].is_object()) => has_rules = true,
                Some(query) if query.is_empty() || (entry.is_none() && query.starts_with('#')) => {}
                Some(query) if counts.len() < COUNTED_MAX || counts.contains_key(query) => {
                    *counts.entry(query.to_owned()).or_default() += 1;
                }
                _ => unread += 1,
            }
        }
        ensure!(
            has_rules || !counts.is_empty(),
            "it has no queries: pass the query_log_file of Prometheus, or one expression per line in UTF-8"
        );
        let mut counts = Vec::from_iter(counts);
        counts.sort_by_key(|(_, count)| Reverse(*count));
        let rare = counts.len().saturating_sub(queries_max);
        self.left_out.extend((rare > 0).then(|| format!("{rare} logged queries beyond --max-queries")));
        self.left_out.extend(
            (unread > 0)
                .then(|| format!("{unread} lines of the log without a query, or beyond {COUNTED_MAX} different ones")),
        );
        self.left_out.extend((undecoded > 0).then(|| format!("{undecoded} lines of the log that are not UTF-8")));
        self.logged = counts.into_iter().take(queries_max).map(|(query, _)| query).collect();
        Ok(())
    }
}

/// A log of Prometheus can be large, and is streamed. A list that an editor has saved as UTF-16 is decoded in memory.
fn open(path: &Path) -> anyhow::Result<Box<dyn BufRead>> {
    let mut file = BufReader::new(File::open(path)?);
    if !is_utf16(file.fill_buf()?) {
        return Ok(Box::new(file));
    }
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    Ok(Box::new(Cursor::new(decode(bytes)?)))
}
