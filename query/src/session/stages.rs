//! The session that plans and runs distributed queries. It passes the boundaries of a plan to `datafusion-distributed`
//! and routes each task to its worker.

use std::sync::Arc;

use datafusion::catalog::Session;
use datafusion::common::Result;
use datafusion::execution::SessionStateBuilder;
use datafusion::execution::context::QueryPlanner;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::prelude::SessionConfig;
use datafusion_distributed::{DistributedExt, RouteTasksEvent, RouteTasksEventResponse, SessionStateBuilderExt};
use futures::future::{BoxFuture, ready};
use pharos_model::Opaque;

use super::planner::RowsPlanner;
use crate::distributed::boundary::shares_below;
use crate::distributed::{Channels, PlanCodec, Resolver};
use crate::exec::context::QueryContext;

/// The planner for distributed queries.
#[derive(Clone, Debug)]
pub(super) struct Stages {
    state: Opaque<SessionState>,
}

/// An adapter that lets the distributed planner wrap this crate's planner.
#[derive(Debug)]
struct Inner(RowsPlanner);

impl QueryPlanner for Inner {
    // With `async_trait` the future would hold the plan, and the compiler takes seconds to prove that this is `Send`.
    fn create_physical_plan<'planner, 'plan, 'session, 'future>(
        &'planner self,
        plan: &'plan LogicalPlan,
        session: &'session dyn Session,
    ) -> BoxFuture<'future, Result<Arc<dyn ExecutionPlan>>>
    where
        'planner: 'future,
        'plan: 'future,
        'session: 'future,
    {
        let query =
            session.config().get_extension::<QueryContext>().expect("each query adds its context to the session");
        Box::pin(ready(self.0.plan(plan, &query)))
    }
}

impl Stages {
    pub(super) fn new(base: &SessionState, planner: RowsPlanner, channels: Arc<dyn Channels>) -> Result<Self> {
        let state = SessionStateBuilder::new_from_existing(base.clone())
            .with_query_planner(Arc::new(Inner(planner)))
            .with_distributed_planner()
            .with_distributed_user_codec(PlanCodec)
            .with_distributed_channel_resolver(Resolver(channels))
            .with_distributed_route_tasks_handler(route)
            // With metrics collection, every query would wait for the operator metrics at its end.
            .with_distributed_metrics_collection(false)?
            .build();
        Ok(Self { state: Opaque::new(state) })
    }

    /// Returns the physical plan of a query that reads series, including its network boundaries.
    pub(super) async fn physical(
        &self,
        plan: &LogicalPlan,
        query: Arc<QueryContext>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let mut state = SessionState::clone(&self.state);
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
