//! The context in which DataFusion runs the operators of one query.

use std::sync::Arc;

use datafusion::execution::TaskContext;
use datafusion::execution::config::SessionConfig;
use datafusion::execution::runtime_env::RuntimeEnv;

use super::context::QueryContext;

/// Returns the task context for a query's operators: the session's configuration and runtime, with the query's own
/// memory pool.
pub fn query_task(config: &SessionConfig, runtime: &RuntimeEnv, query: Arc<QueryContext>) -> TaskContext {
    let runtime = RuntimeEnv { memory_pool: query.pool(), ..RuntimeEnv::clone(runtime) };
    // This crate's operators call none of DataFusion's functions, so none are registered.
    TaskContext::new(
        None,
        String::new(),
        config.clone().with_extension(query),
        Default::default(),
        Default::default(),
        Default::default(),
        Default::default(),
        Arc::new(runtime),
    )
}
