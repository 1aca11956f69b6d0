//! Runs the small fragments of a [`Bundle`].

use std::sync::Arc;

use arrow::array::RecordBatch;
use datafusion::common::Result;
use datafusion::common::utils::memory::get_record_batch_memory_size;
use datafusion_proto::bytes::physical_plan_from_bytes_with_extension_codec;
use futures::TryStreamExt;
use futures::future::{BoxFuture, try_join_all};

use super::Worker;
use crate::distributed::bundle::{BUNDLE_BYTES_MAX, Bundle, BundleResponse, BundleResults};
use crate::distributed::codec::PlanCodec;
use crate::distributed::fragment::FragmentExec;
use crate::distributed::trailer::Failure;
use crate::distributed::worker_throttle::WorkerThrottle;
use crate::error::{QueryError, Shed};
use crate::exec::Probe;
use crate::source::SeriesSource;

impl Worker {
    /// Responds to a bundle. A `throttle` may refuse it, unless none of its fragments can match.
    pub(in crate::distributed) fn run_bundle<'a>(
        &'a self,
        bundle: Bundle,
        throttle: Option<&'a WorkerThrottle>,
    ) -> BoxFuture<'a, BundleResponse> {
        Box::pin(async move { BundleResponse(self.results_of(bundle, throttle).await.map_err(Failure::from_error)) })
    }

    async fn results_of(&self, bundle: Bundle, throttle: Option<&WorkerThrottle>) -> Result<BundleResults, QueryError> {
        let Bundle { read, layout_epoch, tracking, fragments } = bundle;
        let view = self.reads.view(read, &self.worker_context.source);
        let probes: Vec<Probe> = fragments.iter().filter_map(|fragment| fragment.probe.clone()).collect();
        let (changes, are_empty) = self.prepare(&*view, layout_epoch, tracking, &probes).await?;

        let mut are_empty = are_empty.into_iter();
        let mut matching = Vec::new();
        for (at, fragment) in fragments.iter().enumerate() {
            if fragment.probe.is_none() || are_empty.next() != Some(true) {
                matching.push(at);
            }
        }
        let _running = match throttle.filter(|_| !matching.is_empty()) {
            Some(throttle) => Some(throttle.admit(read).ok_or(QueryError::Overloaded(Shed::OnWorker))?),
            None => None,
        };

        let mut runs = Vec::new();
        for &at in &matching {
            runs.push(self.run_if_small(&fragments[at].plan, Arc::clone(&view), BUNDLE_BYTES_MAX / matching.len()));
        }
        let outputs = try_join_all(runs).await.map_err(|error| QueryError::from_datafusion(&error, 0))?;

        let mut batches = vec![Some(Vec::new()); fragments.len()];
        for (at, output) in matching.into_iter().zip(outputs) {
            batches[at] = output;
        }
        Ok(BundleResults { changes, batches })
    }

    /// Returns the batches of a fragment, or `None` if it reads much or they take more than `bytes_max`.
    async fn run_if_small(
        &self,
        plan: &[u8],
        view: Arc<dyn SeriesSource>,
        bytes_max: usize,
    ) -> Result<Option<Vec<RecordBatch>>> {
        let plan = physical_plan_from_bytes_with_extension_codec(plan, &self.task, &PlanCodec)?;
        let fragment = FragmentExec::of(&plan)?;
        if !fragment.is_small(Arc::clone(&view), &self.worker_context, &self.task).await? {
            return Ok(None);
        }

        let mut stream = fragment.run_on(view, &self.worker_context, &self.task)?;
        let mut batches = Vec::new();
        let mut bytes = 0;
        while let Some(batch) = stream.try_next().await? {
            bytes += get_record_batch_memory_size(&batch);
            if bytes > bytes_max {
                return Ok(None);
            }
            batches.push(batch);
        }
        Ok(Some(batches))
    }
}
