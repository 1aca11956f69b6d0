//! The output of `--dry-run`.

use std::io;

use chrono::Utc;
use pharos_model::duration::format_ms;
use pharos_tsdb_block::Block;
use serde_json::{Map, Value, json};

use super::plan::{Period, Plan};
use crate::output::Output;
use crate::table::time;

pub(super) fn print(plan: &Plan, output: Output) -> io::Result<()> {
    let mut blocks: Vec<&Block> = plan.blocks.iter().map(|planned| &planned.block).collect();
    blocks.sort_by_key(|block| (block.meta.min_time, block.meta.max_time));
    let mut lines = table(&blocks);
    let mut all_periods = Vec::new();
    for labels in plan.label_sets() {
        lines.push(if labels.is_empty() { "\nPeriods:".to_owned() } else { format!("\nPeriods of {labels}:") });
        for Period { span, resolution_ms } in plan.periods(labels) {
            let (kind, remark) = match resolution_ms {
                Some(0) => ("raw", String::new()),
                Some(resolution_ms) => ("downsampled", format!(" to {}", format_ms(resolution_ms))),
                None => ("missing", ": a gap between the blocks".to_owned()),
            };
            lines.push(format!("  {}  {}  {kind}{remark}", time(span.start_ms), time(span.end_ms)));
            let labels = Map::from_iter(labels.iter().map(|label| (label.name.to_owned(), label.value.into())));
            all_periods.push(json!({
                "labels": labels,
                "kind": kind,
                "resolution_ms": resolution_ms,
                "min_time_ms": span.start_ms,
                "max_time_ms": span.end_ms,
            }));
        }
    }
    let now_ms = Utc::now().timestamp_millis();
    let flags = plan.needed_flags(now_ms);
    if !flags.is_empty() {
        lines.push(format!("\nThe import needs {} or more.", flags.join(" ")));
    }
    let result = json!({
        "blocks": Vec::from_iter(blocks.into_iter().map(as_json)),
        "periods": all_periods,
        "needed_retention": plan.needed_retention(0, now_ms),
        "needed_flags": flags,
    });
    output.result(&result, lines.join("\n"))
}

fn as_json(Block { meta, bytes, .. }: &Block) -> Value {
    json!({
        "ulid": meta.ulid,
        "min_time_ms": meta.min_time,
        "max_time_ms": meta.max_time,
        "series": meta.stats.num_series,
        "samples": meta.stats.num_samples,
        "bytes": bytes,
        "downsampled": meta.resolution_ms() != 0,
        "resolution_ms": meta.resolution_ms(),
    })
}

fn table(blocks: &[&Block]) -> Vec<String> {
    let mut lines =
        vec![format!("{:26}  {:20}  {:20}  {:>9}  {:>13}  {:>8}", "block", "from", "to", "series", "samples", "size")];
    for Block { meta, bytes, .. } in blocks {
        lines.push(format!(
            "{}  {}  {}  {:>9}  {:>13}  {:>8}{}",
            meta.ulid,
            time(meta.min_time),
            time(meta.max_time),
            meta.stats.num_series,
            meta.stats.num_samples,
            megabytes(*bytes),
            match meta.resolution_ms() {
                0 => String::new(),
                resolution_ms => format!("  downsampled to {}", format_ms(resolution_ms)),
            }
        ));
    }
    let series = blocks.iter().map(|block| block.meta.stats.num_series).max().unwrap_or_default();
    let samples = blocks.iter().map(|block| block.meta.stats.num_samples).fold(0, u64::saturating_add);
    let size = megabytes(blocks.iter().map(|block| block.bytes).sum());
    lines.push(format!("{} blocks, {samples} samples, {size}; at most {series} series in one", blocks.len()));
    lines
}

fn megabytes(bytes: u64) -> String {
    format!("{:.1} MB", bytes as f64 / 1e6)
}
