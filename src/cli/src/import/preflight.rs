//! The checks of an import that run before it sends anything.

use anyhow::bail;
use chrono::Utc;
use pharos_model::causes::with_causes;

use super::destination::Destination;
use super::duplicates;
use super::plan::{Plan, PlannedBlock};
use super::recorded::Recorded;
use super::retained::Retained;
use super::source::BlockSource;
use super::transfer::TransferError;
use crate::client::ClientError;
use crate::eprint_line;

/// Returns whether a block or a series has one of the replica labels. An unreadable block may have one.
pub(super) async fn has_replica_label(plan: &Plan, source: &BlockSource) -> bool {
    if plan.replica_labels.iter().any(|label| !label.of_blocks.is_empty()) {
        return true;
    }
    for planned in &plan.blocks {
        let Ok(_index) = source.fetch_index(&planned.block).await else { return true };
        let Ok(files) = planned.block.files() else { return true };
        let mut series = files.index.series().flatten();
        if series.any(|(_, series)| plan.replica_labels.iter().any(|label| series.labels.get(&label.name).is_some())) {
            return true;
        }
    }
    false
}

/// Says what the user has to declare about labels that may name replicas.
pub(super) fn describe_unclear_labels(names: &[&str]) -> String {
    let advice = |name: &&str| {
        format!(
            "  --replica-label={name} for servers with the same targets, or --distinct-label={name} for shards or sites"
        )
    };
    format!(
        "blocks of the same time may be replicas, which sums would count twice. Say what each external label in which \
         they differ is:\n{}",
        Vec::from_iter(names.iter().map(advice)).join("\n")
    )
}

pub(super) async fn warn_of_retention(plan: &Plan, destination: &Destination) -> Result<(), ClientError> {
    let Some(first) = plan.blocks.first() else { return Ok(()) };
    let state = destination.state(&first.block.meta.ulid, 0).await?;
    let retained = Retained { plan, state: &state };
    if let Some(reason) = plan.blocks.iter().find_map(|planned| retained.shortfall(planned)) {
        let flags = plan.needed_flags(Utc::now().timestamp_millis()).join(" ");
        eprint_line(format_args!("warning: {reason}. All blocks need {flags} or more"));
    }
    Ok(())
}

/// Fails if the cluster has the series of a block with other external labels, so that they would count twice.
pub(super) async fn refuse_other_labels(
    plan: &Plan,
    source: &BlockSource,
    destination: &Destination,
) -> anyhow::Result<()> {
    let mut progress = Vec::new();
    for planned in plan.blocks.iter().filter(|planned| !planned.labels.is_empty() || !plan.replica_labels.is_empty()) {
        let ulid = &planned.block.meta.ulid;
        let state = destination.state(ulid, 0).await?;
        let recorded = Recorded::new(planned, &state);
        if let Some(other) = recorded.other_labels() {
            bail!(
                "block {ulid} was imported with the external labels {other}, so its samples would count twice with {}. \
                 Nothing was sent. Use the same --replica-label as before, or first remove the earlier import with `pharos series delete`",
                planned.labels
            );
        }
        progress.push((planned, recorded.begun(&planned.labels)));
    }

    // A replica that has filled no hole has no progress, so any block with progress speaks for its time.
    let is_unrecorded = |planned: &&PlannedBlock| {
        let others = progress.iter().filter(|(other, _)| other.overlaps(planned));
        !others.fold(plan.finest_times(planned), |times, (_, begun)| times.without(begun)).is_empty()
    };
    for planned in progress.iter().map(|(planned, _)| *planned).filter(is_unrecorded) {
        match Box::pin(duplicates::other_labels(source, destination, planned, &plan.replica_labels)).await {
            Ok(Some(other)) => bail!(
                "the cluster has series of block {} with the external labels {other}, so its samples would count twice with {}. \
                 Nothing was sent. Use the same --replica-label as before, or first remove the earlier import with `pharos series delete`. \
                 If Pharos has scraped or received these series, pass the time at which it began as --until",
                planned.block.meta.ulid,
                planned.labels
            ),
            // The credentials of an import need not allow queries.
            Err(TransferError::Server(error)) => {
                eprint_line(format_args!(
                    "warning: cannot check for an earlier import with other replica labels, whose samples would count twice: {}",
                    with_causes(&error)
                ));
                break;
            }
            // The import of the block reports why it cannot be read.
            Ok(None) | Err(TransferError::Block(_) | TransferError::Download(_)) => {}
        }
    }
    Ok(())
}
