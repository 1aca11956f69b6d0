//! The `info(v)` operator, which adds the labels of info metrics such as `target_info` to the series of the same
//! target.
//!
//! At each step, a base series is joined with the series of each info metric that has the same `instance` and `job`. If
//! there are several, the one with the newest sample wins. A base series can therefore get different labels at
//! different steps, and is then output as several rows.

use datafusion::common::Result;
use hashbrown::HashMap;
use pharos_model::labels::METRIC_NAME;
use pharos_model::{LabelSet, LabelSetBuilder, Matcher};

use super::RowStream;
use super::collected_rows::CollectedRows;
use super::context::QueryContext;
use super::input::once;
use super::merge::RowMerger;
use super::operator_context::OperatorContext;
use crate::batch::{Row, RowId};
use crate::error::QueryError;
use crate::error::fail;
use crate::functions::grid::{is_set, set_steps};
use crate::plan::names::is_metadata_label;
use crate::plan::{InfoCall, Op};

/// The labels on which a series is joined with its info series.
const IDENTIFYING: [&str; 2] = ["instance", "job"];

pub(super) fn run(call: OperatorContext) -> Result<RowStream> {
    Ok(once(async move {
        let Op::Info(info) = &*call.op else { unreachable!("planned as info") };
        let base = CollectedRows::from_input(&call, 0).await?;
        let infos = CollectedRows::from_input(&call, 1).await?;
        if infos.rows.rows().any(|row| row.has_histograms()) {
            return Err(fail(QueryError::Execution("info sample should be float".into())));
        }
        let index = Index::new(&infos, call.grid.n, &call.query)?;
        let mut output = RowMerger::new(call.grid.n);
        let reservation = QueryContext::reserve(&call.task, "info");
        for row in base.rows.rows() {
            call.query.check_deadline()?;
            enrich(info, &index, row, &mut output)?;
            reservation.try_resize(output.bytes())?;
        }
        output.finish(&call.query)
    }))
}

/// The info series of each target, each with the steps at which it has the newest sample and is therefore used.
struct Index {
    /// The info series, keyed by their identifying labels.
    targets: HashMap<LabelSet, Vec<InfoSeries>>,
}

struct InfoSeries {
    labels: LabelSet,
    wins: Vec<u64>,
}

impl Index {
    fn new(infos: &CollectedRows, steps: usize, query: &QueryContext) -> Result<Self> {
        let mut groups: HashMap<(LabelSet, String), Vec<RowId>> = HashMap::new();
        for id in infos.rows.ids() {
            let labels = LabelSet::from_canonical_trusted(infos.rows.get(id).labels);
            let target = identity(&labels);
            groups.entry((target, labels.get_or_empty(METRIC_NAME).to_owned())).or_default().push(id);
        }
        let mut targets: HashMap<LabelSet, Vec<InfoSeries>> = HashMap::new();
        for ((target, _), members) in groups {
            targets.entry(target).or_default().extend(winners(infos, &members, steps, query)?);
        }
        Ok(Self { targets })
    }
}

fn identity(labels: &LabelSet) -> LabelSet {
    labels.filter(|name| IDENTIFYING.contains(&name))
}

/// Determines which of the series of one info metric and target has the newest sample at each step.
fn winners(infos: &CollectedRows, members: &[RowId], steps: usize, query: &QueryContext) -> Result<Vec<InfoSeries>> {
    let mut series: Vec<InfoSeries> = members
        .iter()
        .map(|id| InfoSeries {
            labels: LabelSet::from_canonical_trusted(infos.rows.get(*id).labels),
            wins: vec![0; steps.div_ceil(64)],
        })
        .collect();

    for step in 0..steps {
        query.check_deadline()?;
        let mut best: Option<usize> = None;
        for (at, id) in members.iter().enumerate().filter(|(_, id)| is_set(infos.rows.get(**id).present, step)) {
            let Some(other) = best else {
                best = Some(at);
                continue;
            };
            let time = infos.rows.get(*id).values[step];
            let known = infos.rows.get(members[other]).values[step];
            if time == known {
                return Err(conflict(&series[other].labels, &series[at].labels, time));
            }
            best = Some(if time > known { at } else { other });
        }

        if let Some(best) = best {
            series[best].wins[step / 64] |= 1 << (step % 64);
        }
    }

    Ok(series)
}

fn conflict(existing: &LabelSet, new: &LabelSet, seconds: f64) -> datafusion::common::DataFusionError {
    let ms = (seconds * 1000.0).round() as i64;
    fail(QueryError::Execution(format!(
        "found duplicate series for info metric: existing {existing} @ {ms}, new {new} @ {ms}"
    )))
}

/// Outputs a base series with the info labels that apply at each step.
fn enrich(info: &InfoCall, index: &Index, row: Row<'_>, output: &mut RowMerger) -> Result<()> {
    let labels = LabelSet::from_canonical_trusted(row.labels);
    let is_info = all_hold(&info.names, labels.get_or_empty(METRIC_NAME));
    let target = identity(&labels);
    let infos = match index.targets.get(&target) {
        Some(infos) if !is_info && !target.is_empty() => infos.as_slice(),
        _ => &[],
    };

    // A series without an info series is kept if all label matchers match the empty string.
    let kept_bare = is_info || info.labels.iter().all(Matcher::matches_empty);
    let mut present = vec![0u64; row.present.len()];
    for (found, steps) in combinations(infos, row.present) {
        if found.is_empty() && !kept_bare {
            continue;
        }
        present.copy_from_slice(&steps);
        let enriched = with_data_labels(info, &labels, &found)?;
        output.add(Row { labels: enriched.as_bytes(), present: &present, ..row })?;
    }

    Ok(())
}

fn all_hold(matchers: &[Matcher], value: &str) -> bool {
    matchers.iter().all(|matcher| matcher.matches(value))
}

/// Groups the steps by which info series are used at them, so that each group yields one set of labels.
fn combinations<'a>(infos: &'a [InfoSeries], present: &[u64]) -> Vec<(Vec<&'a LabelSet>, Vec<u64>)> {
    let mut parts: Vec<(Vec<&LabelSet>, Vec<u64>)> = Vec::new();
    for step in set_steps(present) {
        let found: Vec<&LabelSet> =
            infos.iter().filter(|info| is_set(&info.wins, step)).map(|info| &info.labels).collect();
        let at = match parts.iter().position(|(known, _)| *known == found) {
            Some(at) => at,
            None => {
                parts.push((found, vec![0; present.len()]));
                parts.len() - 1
            }
        };
        parts[at].1[step / 64] |= 1 << (step % 64);
    }
    parts
}

/// Returns the base labels plus the requested info labels that the base series does not already have.
fn with_data_labels(info: &InfoCall, base: &LabelSet, found: &[&LabelSet]) -> Result<LabelSet> {
    let mut data = LabelSetBuilder::default();
    for label in found.iter().flat_map(|labels| labels.iter()).filter(|label| !is_metadata_label(label.name)) {
        let wanted = info.labels.is_empty() || info.labels.iter().any(|matcher| matcher.name == label.name);
        if !wanted {
            continue;
        }
        if data.get(label.name).is_some_and(|known| known != label.value) {
            return Err(fail(QueryError::Execution(format!("conflicting label: {}", label.name))));
        }
        if base.get(label.name).is_none() {
            data.set(label.name, label.value);
        }
    }

    let mut labels = base.to_builder();
    for label in data.iter() {
        labels.set(label.name, label.value);
    }
    Ok(labels.build())
}
