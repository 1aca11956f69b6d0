//! Sends the fragments of a plan in one [`Bundle`] to each worker, before the plan runs.
//!
//! The batches that come back are left with the nodes that would have requested them. The plan then reads them in its
//! own order, so it finds the same errors and counts the same statistics as it would with streams.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::utils::memory::get_record_batch_memory_size;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::physical_plan::ExecutionPlan;
use datafusion_proto::bytes::physical_plan_to_bytes_with_extension_codec;
use futures::future::try_join_all;
use prometheus::IntCounter;

use super::boundary::{InputScope, leaf_of};
use super::bundle::{Bundle, BundleResults, BundledFragment};
use super::channel::{Channels, error_of};
use super::codec::PlanCodec;
use super::data_version::ChangeCheck;
use super::prepare::PROBED_SELECTORS_MAX;
use super::receive::{Prefetched, ReceiveExec};
use super::worker_request::unexpected_response;
use crate::error::{QueryError, fail};
use crate::exec::operator_exec::{Operator, OperatorExec};
use crate::exec::{Probe, QueryContext, leaf_request};
use crate::placement::{WorkerId, WorkerUnits};

/// What it takes to prefetch the rows of one plan.
pub(crate) struct Prefetch {
    pub channels: Arc<dyn Channels>,
    pub local_worker: Option<WorkerId>,
    pub query: Arc<QueryContext>,
    /// The check of the results cache that goes with the fragments.
    pub check: Option<Arc<ChangeCheck>>,
    /// Counts the selectors that exceed a limit of probes.
    pub limited: IntCounter,
    /// Counts the fragments that need requests of their own.
    pub declined: IntCounter,
}

/// A fragment, and the nodes that receive its rows. Each consumer of a shared subplan has such a node.
struct Fragment<'a> {
    /// The operators of the first task, which identify the fragment together with `tasks`.
    operators: Vec<Operator>,
    tasks: Vec<(usize, WorkerUnits)>,
    receivers: Vec<&'a ReceiveExec>,
}

/// The bundle for a worker, with the index and the task of each fragment in it.
struct Addressed {
    bundle: Bundle,
    tasks: Vec<(usize, usize)>,
}

impl Prefetch {
    /// Returns whether bundles can save a request. A single task takes only one anyway, whatever its size.
    pub(crate) fn is_useful(&self, plan: &Arc<dyn ExecutionPlan>) -> bool {
        self.check.is_some() || self.receivers(plan).iter().map(|it| it.working().len()).sum::<usize>() > 1
    }

    /// Returns whether the plan has all rows of its workers, so that it will send no request.
    pub(crate) async fn run(self, plan: Arc<dyn ExecutionPlan>) -> Result<bool> {
        let fragments = self.distinct_fragments(&plan);

        let mut tasks = Vec::new();
        let mut requests = Vec::new();
        for (worker, addressed) in self.bundles(&fragments)? {
            tasks.push((worker.clone(), addressed.tasks));
            requests.push(self.send(worker, addressed.bundle));
        }
        let responses = try_join_all(requests).await.map_err(fail)?;

        let pool = self.query.pool();
        let mut changes = BTreeMap::new();
        for ((worker, tasks), results) in tasks.into_iter().zip(responses) {
            changes.extend(results.changes.map(|changes| (worker, changes)));
            for ((at, task), batches) in tasks.into_iter().zip(results.batches) {
                let memory = MemoryConsumer::new("bundle").register(&pool);
                let bytes = batches.iter().flatten().map(get_record_batch_memory_size).sum();
                // A stream needs less memory.
                let Some(batches) = batches.filter(|_| memory.try_grow(bytes).is_ok()) else {
                    self.declined.inc();
                    continue;
                };
                let prefetched = Arc::new(Prefetched { batches, _memory: memory });
                fragments[at].receivers.iter().for_each(|receiver| receiver.prefetch(task, Arc::clone(&prefetched)));
            }
        }

        if let Some(check) = &self.check {
            check.complete(check.requests().iter().filter_map(|(share, _)| changes.remove(&share.worker)).collect());
        }
        Ok(is_prefetched(&plan))
    }

    /// Returns the nodes by which a plan will read from workers.
    fn receivers<'a>(&self, plan: &'a Arc<dyn ExecutionPlan>) -> Vec<&'a ReceiveExec> {
        if let Some(receiver) = plan.downcast_ref::<ReceiveExec>() {
            return vec![receiver];
        }
        if plan.downcast_ref::<OperatorExec>().is_some_and(|node| node.is_kept_by_group(&self.query)) {
            return Vec::new();
        }
        plan.children().into_iter().flat_map(|input| self.receivers(input)).collect()
    }

    fn distinct_fragments<'a>(&self, plan: &'a Arc<dyn ExecutionPlan>) -> Vec<Fragment<'a>> {
        let mut found: Vec<Fragment<'a>> = Vec::new();
        for receiver in self.receivers(plan) {
            let tasks = receiver.working();
            let mut operators = Vec::new();
            list_operators(fragment_of(receiver), &mut operators);

            match found.iter().position(|known| known.operators == operators && known.tasks == tasks) {
                Some(at) => found[at].receivers.push(receiver),
                None if found.len() < PROBED_SELECTORS_MAX => {
                    found.push(Fragment { operators, tasks, receivers: vec![receiver] });
                }
                None => self.limited.inc(),
            }
        }
        found
    }

    fn bundles(&self, fragments: &[Fragment<'_>]) -> Result<BTreeMap<WorkerId, Addressed>> {
        let empty = || {
            let read = self.query.read_id();
            let bundle = Bundle { read, layout_epoch: self.query.layout_epoch, tracking: None, fragments: Vec::new() };
            Addressed { bundle, tasks: Vec::new() }
        };
        let mut bundles = BTreeMap::<WorkerId, Addressed>::new();
        for (share, tracking) in self.check.iter().flat_map(|check| check.requests()) {
            bundles.entry(share.worker.clone()).or_insert_with(empty).bundle.tracking = Some(tracking.clone());
        }

        for (at, fragment) in fragments.iter().enumerate() {
            let leaf = fragment.operators.iter().find(|operator| InputScope::of(&operator.op) == InputScope::Leaf);
            let leaf = leaf.expect("a fragment reads a selector");
            let request = leaf_request(&leaf.op, &leaf.grid, &self.query.tenant);
            self.limited.inc_by(u64::from(!Probe::fits(&request)));

            // One task runs even if nothing matches, because the parameters of its operators may be invalid.
            let local = fragment.tasks.iter().find(|(_, share)| Some(&share.worker) == self.local_worker.as_ref());
            let unprobed = local.unwrap_or(&fragment.tasks[0]).0;
            for (task, share) in &fragment.tasks {
                let probe = (*task != unprobed).then(|| Probe::of(&request, &share.units));
                let plan = encode_task(fragment_of(fragment.receivers[0]), *task)?;
                let addressed = bundles.entry(share.worker.clone()).or_insert_with(empty);
                if plan.len() > addressed.bundle.free_bytes() {
                    self.declined.inc();
                    continue;
                }

                addressed.bundle.fragments.push(BundledFragment { probe, plan });
                addressed.tasks.push((at, *task));
            }
        }

        bundles.retain(|_, addressed| addressed.bundle.tracking.is_some() || !addressed.tasks.is_empty());
        Ok(bundles)
    }

    async fn send(&self, worker: WorkerId, bundle: Bundle) -> Result<BundleResults, QueryError> {
        let fragments = bundle.fragments.len();
        let is_tracking = bundle.tracking.is_some();
        let response = self
            .channels
            .run_bundle(&worker, self.query.priority, bundle)
            .await
            .map_err(|error| error_of(&worker, &error))?;
        let results = response.0.map_err(|failure| failure.of(&worker))?;

        let fits = results.batches.len() == fragments && results.changes.is_some() == is_tracking;
        if fits { Ok(results) } else { Err(unexpected_response(&worker)) }
    }
}

fn is_prefetched(plan: &Arc<dyn ExecutionPlan>) -> bool {
    match plan.downcast_ref::<ReceiveExec>() {
        Some(receiver) => receiver.is_prefetched(),
        None => plan.children().into_iter().all(is_prefetched),
    }
}

/// Returns the root of the fragment below the library's network boundary.
fn fragment_of(receiver: &ReceiveExec) -> &Arc<dyn ExecutionPlan> {
    receiver.children()[0].children()[0]
}

/// Appends the operators of a fragment's first task in pre-order.
fn list_operators(plan: &Arc<dyn ExecutionPlan>, operators: &mut Vec<Operator>) {
    let plan = leaf_of(plan, 0).unwrap_or(plan);
    operators.extend(plan.downcast_ref::<OperatorExec>().map(|node| node.operator().clone()));
    plan.children().into_iter().for_each(|input| list_operators(input, operators));
}

fn encode_task(fragment: &Arc<dyn ExecutionPlan>, task: usize) -> Result<Bytes> {
    let own = Arc::clone(fragment).transform_down(|node| {
        let leaf = leaf_of(&node, task).cloned();
        Ok(leaf.map_or(Transformed::no(node), Transformed::yes))
    })?;
    physical_plan_to_bytes_with_extension_codec(own.data, &PlanCodec)
}
