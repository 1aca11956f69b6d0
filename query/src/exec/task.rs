//! The context in which DataFusion runs the operators of one query.

use std::sync::Arc;

use datafusion::execution::TaskContext;
use datafusion::execution::config::SessionConfig;
use datafusion::execution::runtime_env::RuntimeEnv;

use super::context::QueryContext;

/// What the operators of a query run in: a session's configuration and runtime, with the query's own memory.
pub fn query_task(config: &SessionConfig, runtime: &RuntimeEnv, query: Arc<QueryContext>) -> TaskContext {
    let runtime = RuntimeEnv { memory_pool: query.pool(), ..RuntimeEnv::clone(runtime) };
    // Our operators call none of DataFusion's functions, so the task gets none.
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
