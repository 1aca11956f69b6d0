//! The session that plans and runs distributed queries. It passes the boundaries of a plan to `datafusion-distributed`
//! and routes each task to its worker.

use std::sync::Arc;

use async_trait::async_trait;
use datafusion::catalog::Session;
use datafusion::common::Result;
use datafusion::execution::SessionStateBuilder;
use datafusion::execution::context::QueryPlanner;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::prelude::SessionConfig;
use datafusion_distributed::{DistributedExt, RouteTasksEvent, RouteTasksEventResponse, SessionStateBuilderExt};

use super::planner::RowsPlanner;
use crate::distributed::boundary::shares_below;
use crate::distributed::{Channels, PlanCodec, WithWorkerName};
use crate::exec::context::QueryContext;

/// The planner for distributed queries.
#[derive(Clone, Debug)]
pub(super) struct Stages {
    state: SessionState,
}

/// An adapter that lets the distributed planner wrap this crate's planner.
#[derive(Debug)]
struct Inner(RowsPlanner);

#[async_trait]
impl QueryPlanner for Inner {
    async fn create_physical_plan(&self, plan: &LogicalPlan, session: &dyn Session) -> Result<Arc<dyn ExecutionPlan>> {
        let query =
            session.config().get_extension::<QueryContext>().expect("each query adds its context to the session");
        self.0.plan(plan, &query)
    }
}

impl Stages {
    pub(super) fn new(base: &SessionState, planner: RowsPlanner, channels: Arc<dyn Channels>) -> Result<Self> {
        let state = SessionStateBuilder::new_from_existing(base.clone())
            .with_query_planner(Arc::new(Inner(planner)))
            .with_distributed_planner()
            .with_distributed_user_codec(PlanCodec)
            .with_distributed_channel_resolver(WithWorkerName(channels))
            .with_distributed_route_tasks_handler(route)
            // With metrics collection, every query would wait for the operator metrics at its end.
            .with_distributed_metrics_collection(false)?
            .build();
        Ok(Self { state })
    }

    /// Returns the physical plan of a query that reads series, including its network boundaries.
    pub(super) async fn physical(
        &self,
        plan: &LogicalPlan,
        query: Arc<QueryContext>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let mut state = self.state.clone();
        state.config_mut().set_extension(query);
        state.query_planner().create_physical_plan(plan, &state).await
    }

    pub(super) fn config(&self) -> &SessionConfig {
        self.state.config()
    }
}

/// Routes each task to the worker that was assigned the partitions that the task reads.
fn route(event: RouteTasksEvent<'_>) -> Option<Result<RouteTasksEventResponse>> {
    let urls = shares_below(event.plan).map(|shares| shares.iter().map(|share| share.worker.url()).collect());
    Some(urls.map(RouteTasksEventResponse::new))
}
