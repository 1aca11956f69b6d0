//! Keeps the bounded lists of what a replacing job changes, and of what a repair leaves wrong.

use std::collections::BTreeMap;

use pharos_cluster::meta::RuleChanges;
use pharos_model::time::rfc3339;
use pharos_model::vector::Point;
use pharos_rules::replay::{ChangeCounts, Correction, Difference, Kept, KeptReason, PlannedRule};

/// Maximum number of rules whose changes are listed by name. Those of the others are added up.
const NAMED_RULES_MAX: usize = 100;
const UNREPAIRED_RULES_MAX: usize = 100;
/// The list is part of each report of the job's progress, which is a command in the metadata.
const REMOVED_SERIES_BYTES_MAX: usize = 128 << 10;
const NAME_CHARS_MAX: usize = 200;
const EXAMPLE_CHARS_MAX: usize = 300;
const REASON_CHARS_MAX: usize = 500;

/// Adds a correction to the changes of its rule.
pub(super) fn count(list: &mut Vec<RuleChanges>, planned: &PlannedRule, correction: &Correction) {
    if correction.counts == ChangeCounts::default() {
        return;
    }

    let mut rule = shortened(planned.rule().name(), NAME_CHARS_MAX);
    let mut file = shortened(&planned.group.file, NAME_CHARS_MAX);
    if list.len() >= NAMED_RULES_MAX && list.iter().all(|known| known.rule != rule || known.file != file) {
        rule.clear();
        file.clear();
    }
    let at = list.iter().position(|known| known.rule == rule && known.file == file).unwrap_or(list.len());
    if at == list.len() {
        list.push(RuleChanges { rule, file, ..RuleChanges::default() });
    }

    let changes = &mut list[at];
    changes.added += correction.counts.added;
    changes.replaced += correction.counts.replaced;
    changes.removed += correction.counts.removed;
    if let Some(difference) = correction.example.as_ref().filter(|_| changes.example.is_empty()) {
        changes.example = shortened(&describe(difference), EXAMPLE_CHARS_MAX);
    }
}

fn describe(Difference { labels, ts, stored, computed }: &Difference) -> String {
    let text = |point: &Point| match point {
        Point::Float(value) => format!("{value:?}"),
        Point::Histogram(histogram) => format!("a histogram with the count {:?}", histogram.count),
    };
    let computed = computed.as_ref().map_or_else(|| "nothing".to_owned(), text);
    format!("{} becomes {computed} at {} in {labels}", text(stored), rfc3339(*ts))
}

/// Names the series from which a correction removes samples.
pub(super) fn name_removed(list: &mut BTreeMap<String, u64>, correction: &Correction) {
    let mut bytes: usize = list.keys().map(String::len).sum();
    for (labels, samples) in &correction.removed {
        let series = labels.to_string();
        if let Some(known) = list.get_mut(&series) {
            *known += samples;
        } else if bytes + series.len() <= REMOVED_SERIES_BYTES_MAX {
            bytes += series.len();
            list.insert(series, *samples);
        }
    }
}

/// Notes that a repair leaves the series of a rule wrong. The first reason of each rule is kept.
pub(super) fn note_unrepaired(list: &mut BTreeMap<String, String>, planned: &PlannedRule, reason: &str) {
    if list.len() < UNREPAIRED_RULES_MAX {
        let rule = shortened(planned.rule().name(), NAME_CHARS_MAX);
        list.entry(rule).or_insert_with(|| shortened(reason, REASON_CHARS_MAX));
    }
}

pub(super) fn describe_kept(Kept { reason, labels, ts }: &Kept) -> String {
    let fact = match reason {
        KeptReason::Contested => "results were not stored, because another server writes series of the same name",
        KeptReason::Unconfirmed => {
            "stored samples that the rules do not return were kept, because only a confirmed replacement removes samples"
        }
        KeptReason::Foreign => {
            "stored series that the rules do not return were kept, because another server may have written them"
        }
        KeptReason::OtherTimes => {
            "stored samples that the rules do not return were kept, because their series also have samples at other \
             timestamps"
        }
    };
    format!("{fact}. One is at {} in {labels}", rfc3339(*ts))
}

pub(super) fn shortened(text: &str, chars_max: usize) -> String {
    text.chars().take(chars_max).collect()
}
