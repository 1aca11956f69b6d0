//! The output of `--dry-run`.

use std::io;

use chrono::Utc;
use pharos_model::{BlockSpan, LabelSet};
use pharos_tsdb_block::Block;
use serde_json::{Map, Value, json};

use super::plan::{Periods, Plan};
use crate::output::Output;
use crate::table::time;

pub(super) fn print(plan: &Plan, output: Output) -> io::Result<()> {
    let mut blocks: Vec<&Block> = plan.blocks.iter().map(|planned| &planned.block).collect();
    blocks.sort_by_key(|block| (block.meta.min_time, block.meta.max_time));
    let mut lines = table(&blocks);
    let mut all_periods = Vec::new();
    for labels in plan.label_sets() {
        lines.push(if labels.is_empty() { "\nPeriods:".to_owned() } else { format!("\nPeriods of {labels}:") });
        for (span, kind, remark) in periods(plan, labels) {
            lines.push(format!("  {}  {}  {kind}{remark}", time(span.start_ms), time(span.end_ms)));
            let labels = Map::from_iter(labels.iter().map(|label| (label.name.to_owned(), label.value.into())));
            all_periods.push(
                json!({"labels": labels, "kind": kind, "min_time_ms": span.start_ms, "max_time_ms": span.end_ms}),
            );
        }
    }
    let retention = plan.needed_retention(Utc::now().timestamp_millis());
    lines.extend(
        retention.iter().map(|days| format!("\nThe import needs --storage.tsdb.retention.time={days} or more.")),
    );
    let blocks = Vec::from_iter(blocks.into_iter().map(as_json));
    output.result(&json!({"blocks": blocks, "periods": all_periods, "needed_retention": retention}), lines.join("\n"))
}

/// Returns the periods in order, each with its kind and a remark.
fn periods(plan: &Plan, labels: &LabelSet) -> Vec<(BlockSpan, &'static str, &'static str)> {
    let Periods { raw, downsampled, missing } = plan.periods(labels);
    let mut all = Vec::from_iter(raw.iter().map(|span| (span, "raw", "")));
    all.extend(downsampled.iter().map(|span| (span, "downsampled", ": not imported")));
    all.extend(missing.iter().map(|span| (span, "missing", ": a gap between the blocks")));
    all.sort_unstable();
    all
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
            if meta.resolution_ms() == 0 { "" } else { "  downsampled: is left out" }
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
