//! The DataFusion session, which is built once per engine. Each query adds its own context and memory pool.
//!
//! [`planner`] builds physical plans from the operators of [`crate::exec`]. [`stages`] passes plans that run on workers
//! to [`crate::distributed`].

mod planner;
mod stages;

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::execution::TaskContext;
use datafusion::execution::config::SessionConfig;
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::execution::session_state::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::ExecutionPlan;
use pharos_model::Opaque;

use crate::distributed::boundary::has_boundary;
use crate::distributed::{Channels, HeldPlans};
use crate::exec::{QueryContext, query_task};
use planner::RowsPlanner;
use stages::Stages;

/// Plans and runs queries.
pub(crate) struct Session {
    state: Opaque<SessionState>,
    planner: RowsPlanner,
    /// The session for queries that have a placement snapshot and so run on workers.
    stages: Option<Stages>,
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Session").finish_non_exhaustive()
    }
}

impl Session {
    /// Creates a session in which each selector is read in `scan_partitions` partitions, on up to `threads` threads if
    /// it is large enough.
    pub(crate) fn new(scan_partitions: usize, threads: usize) -> Result<Self> {
        let state = SessionStateBuilder::new()
            .with_config(SessionConfig::new().with_target_partitions(threads))
            .with_runtime_env(RuntimeEnvBuilder::new().build_arc()?)
            // Plans are already rewritten and their nodes are opaque, so DataFusion's rules would have nothing to do.
            .with_analyzer_rules(Vec::new())
            .with_optimizer_rules(Vec::new())
            .with_physical_optimizer_rules(Vec::new())
            .build();
        Ok(Self { state: Opaque::new(state), planner: RowsPlanner { scan_partitions }, stages: None })
    }

    /// Enables running queries on workers.
    pub(crate) fn with_workers(mut self, channels: Arc<dyn Channels>) -> Result<Self> {
        self.stages = Some(Stages::new(&self.state, channels)?);
        Ok(self)
    }

    /// Returns the physical plan, with all output rows in one partition. A plan that reads no series, or only local
    /// ones, has no network boundary.
    pub(crate) async fn physical(
        &self,
        plan: &LogicalPlan,
        query: &Arc<QueryContext>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        self.divide(plan, self.undivided(plan, query)?, query).await
    }

    /// Returns a physical plan that cannot send fragments to workers yet.
    pub(crate) fn undivided(&self, plan: &LogicalPlan, query: &QueryContext) -> Result<Arc<dyn ExecutionPlan>> {
        self.planner.plan(plan, query)
    }

    /// Connects the network boundaries of `physical`, which is the undivided form of `plan`, to the workers.
    pub(crate) async fn divide(
        &self,
        plan: &LogicalPlan,
        physical: Arc<dyn ExecutionPlan>,
        query: &QueryContext,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        match &self.stages {
            Some(stages) if query.snapshot.is_some() && has_boundary(&physical) => stages.divide(plan, physical).await,
            _ => Ok(physical),
        }
    }

    /// Returns the task context in which a query's plans are executed.
    pub(crate) fn task(&self, query: Arc<QueryContext>) -> Arc<TaskContext> {
        let config = match self.stages.as_ref().filter(|_| query.snapshot.is_some()) {
            Some(stages) => &stages.config().clone().with_extension(Arc::new(HeldPlans::default())),
            None => self.state.config(),
        };
        Arc::new(query_task(config, self.state.runtime_env(), query))
    }
}
