//! `pharos store usage`.

use std::collections::BTreeMap;
use std::process::ExitCode;

use clap::ArgMatches;
use futures::{StreamExt, TryStreamExt, stream};
use pharos_storage::inspect::{Usage, usage_by_label};
use serde_json::{Value, json};

use super::super::output::Output;
use super::super::print_line;
use super::super::table::{bytes, plain, right, shown};
use super::opened::OpenedStore;

/// Number of indexes that are read concurrently.
const FILES_AT_ONCE: usize = 8;

/// Usage by tenant or by label value, largest first.
type Ranking = Vec<(String, Usage)>;

pub(super) async fn run(opened: &OpenedStore, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let label = matches.get_one::<String>("by").expect("it has a default");
    let limit = matches.get_one::<usize>("limit").copied().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
    let files = opened.files();

    let mut tenants: BTreeMap<String, Usage> = BTreeMap::new();
    for (manifest, file) in &files {
        let usage = Usage { series: file.rows, samples: file.samples, bytes: file.bytes + file.index_bytes };
        *tenants.entry(manifest.tenant.clone()).or_default() += usage;
    }

    let reads = files.iter().map(|(_, file)| usage_by_label(&opened.bucket, file, label));
    let mut reads = stream::iter(reads).buffer_unordered(FILES_AT_ONCE);
    let mut values: BTreeMap<String, Usage> = BTreeMap::new();
    while let Some(of_file) = reads.try_next().await? {
        of_file.into_iter().for_each(|(value, usage)| *values.entry(value).or_default() += usage);
    }

    let tenants = largest_first(tenants);
    let values = largest_first(values);
    if Output::of(matches).is_json() {
        let values = as_json("value", &values[..limit.min(values.len())]);
        let usage = json!({"tenants": as_json("tenant", &tenants), "label": label, "values": values});
        print_line(serde_json::to_string_pretty(&usage)?)?;
        return Ok(ExitCode::SUCCESS);
    }

    print_line(table("tenant", &tenants, usize::MAX))?;
    let column = if label == "__name__" { "metric" } else { label };
    print_line(format_args!("\n{}", table(column, &values, limit)))?;
    Ok(ExitCode::SUCCESS)
}

fn largest_first(usage: BTreeMap<String, Usage>) -> Ranking {
    let mut ranking: Ranking = usage.into_iter().collect();
    ranking.sort_by_key(|(_, usage)| std::cmp::Reverse(usage.bytes));
    ranking
}

fn as_json(name: &str, ranking: &[(String, Usage)]) -> Vec<Value> {
    let one = |(of, usage): &(String, Usage)| json!({name: of, "samples": usage.samples, "bytes": usage.bytes});
    ranking.iter().map(one).collect()
}

fn table(column: &str, ranking: &[(String, Usage)], limit: usize) -> String {
    let all: u64 = ranking.iter().map(|(_, usage)| usage.bytes).sum();
    let mut table = plain(&[column, "samples", "size", "share"]);
    for (name, usage) in ranking.iter().take(limit) {
        table.add_row([
            if name.is_empty() { "(none)".to_owned() } else { name.clone() },
            usage.samples.to_string(),
            bytes(usage.bytes),
            format!("{:.1} %", usage.bytes as f64 * 100.0 / all.max(1) as f64),
        ]);
    }
    right(&mut table, &[1, 2, 3]);
    let more = ranking.len().saturating_sub(limit);
    let more = if more == 0 { String::new() } else { format!("\n(and {more} more: --limit=0 shows all)") };
    format!("{}{more}", shown(&table))
}
