//! Stores the results of a backfill through the write path. Writing them again changes nothing.

use std::sync::Arc;

use pharos_append::{AppendError, FreshSample, RejectReason, SampleBatch, Sink};
use pharos_model::histogram::packed::PackedHistogram;
use pharos_model::vector::Point;
use pharos_model::{LabelSet, Sample, TenantId, TimestampMs};
use pharos_rules::replay::ReplayError;
use pharos_write::router::WriteRouter;

/// Batches are small and sent one at a time, so that they do not hold up current samples.
const BATCH_BYTES_MAX: usize = 512 << 10;
const OVERLOAD_RETRIES_MAX: usize = 12;

/// Returns the number of the samples that are now stored.
pub(super) async fn store(
    router: &WriteRouter,
    tenant: &TenantId,
    samples: impl Iterator<Item = (&LabelSet, &(TimestampMs, Point))>,
) -> Result<u64, ReplayError> {
    let new_batch =
        || SampleBatch { tenant: tenant.clone(), may_be_any_age: true, is_retried: true, ..SampleBatch::default() };
    let mut batch = new_batch();
    let mut bytes = 0;
    let mut stored = 0;

    for (labels, (ts, point)) in samples {
        if let Point::Histogram(histogram) = point {
            // A live rule also skips a histogram that cannot be stored, such as one with negative buckets.
            let Ok(packed) = PackedHistogram::try_from(&**histogram) else { continue };
            batch.histograms.fresh.push((batch.fresh.len(), packed));
            bytes += histogram.size_bytes();
        }
        batch.fresh.push(FreshSample { labels: labels.clone(), sample: Sample { ts: *ts, value: point.float() } });
        bytes += size_of::<FreshSample>() + labels.as_bytes().len();

        if bytes >= BATCH_BYTES_MAX {
            stored += append(router, std::mem::replace(&mut batch, new_batch())).await?;
            bytes = 0;
        }
    }

    Ok(if batch.fresh.is_empty() { stored } else { stored + append(router, batch).await? })
}

async fn append(router: &WriteRouter, batch: SampleBatch) -> Result<u64, ReplayError> {
    let batch = Arc::new(batch);
    let mut result = router.append(Arc::clone(&batch)).await;
    // Waiting for a flush of late samples is cheaper than evaluating and writing the whole slice again.
    for _ in 0..OVERLOAD_RETRIES_MAX {
        let Err(AppendError::Overloaded { retry_after, .. }) = &result else { break };
        tokio::time::sleep(*retry_after).await;
        result = router.append(Arc::clone(&batch)).await;
    }

    let outcome = result.map_err(|error| match error {
        AppendError::TooLarge { .. } | AppendError::TooManyTenants { .. } | AppendError::View(_) => {
            ReplayError::Failed(error.to_string())
        }
        _ => ReplayError::Unavailable(error.to_string()),
    })?;

    // A value that a series already has at a timestamp is kept.
    match outcome.rejected.iter().find(|(_, reason)| *reason != RejectReason::DuplicateTimestamp) {
        Some((_, reason)) => Err(ReplayError::Failed(format!("samples were rejected: {reason}"))),
        None => Ok((batch.fresh.len() - outcome.rejected.len()) as u64),
    }
}
