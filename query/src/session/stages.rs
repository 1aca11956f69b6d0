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

use crate::distributed::boundary::shares_below;
use crate::distributed::{Channels, PlanCodec, Resolver};

/// The planner for distributed queries.
#[derive(Clone, Debug)]
pub(super) struct Stages {
    state: Opaque<SessionState>,
}

/// The physical plan of one query. It is an extension of the session.
struct Planned(Arc<dyn ExecutionPlan>);

/// Hands the [`Planned`] plan to the distributed planner, which takes plans only from another planner.
#[derive(Debug)]
struct Inner;

impl QueryPlanner for Inner {
    // With `async_trait` the future would hold the plan, and the compiler takes seconds to prove that this is `Send`.
    fn create_physical_plan<'planner, 'plan, 'session, 'future>(
        &'planner self,
        _plan: &'plan LogicalPlan,
        session: &'session dyn Session,
    ) -> BoxFuture<'future, Result<Arc<dyn ExecutionPlan>>>
    where
        'planner: 'future,
        'plan: 'future,
        'session: 'future,
    {
        let planned = session.config().get_extension::<Planned>().expect("each query adds its plan to the session");
        Box::pin(ready(Ok(Arc::clone(&planned.0))))
    }
}

impl Stages {
    pub(super) fn new(base: &SessionState, channels: Arc<dyn Channels>) -> Result<Self> {
        let state = SessionStateBuilder::new_from_existing(base.clone())
            .with_query_planner(Arc::new(Inner))
            .with_distributed_planner()
            .with_distributed_user_codec(PlanCodec)
            .with_distributed_channel_resolver(Resolver(channels))
            .with_distributed_route_tasks_handler(route)
            // With metrics collection, every query would wait for the operator metrics at its end.
            .with_distributed_metrics_collection(false)?
            .build();
        Ok(Self { state: Opaque::new(state) })
    }

    /// Divides `physical`, the physical form of `plan`, into stages at its network boundaries.
    pub(super) async fn divide(
        &self,
        plan: &LogicalPlan,
        physical: Arc<dyn ExecutionPlan>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let mut state = SessionState::clone(&self.state);
        state.config_mut().set_extension(Arc::new(Planned(physical)));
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
