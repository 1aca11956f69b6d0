//! Converts the errors of DataFusion into errors for the author of a statement.

use datafusion::common::DataFusionError;

use crate::error::QueryError;

/// Converts an error of planning. The message starts with the position, if that is known.
pub(super) fn of_planning(error: &DataFusionError) -> QueryError {
    let first = error.iter().next().unwrap_or(error);
    convert(first, |message| {
        QueryError::Parse(match first.diagnostic().and_then(|it| Some((it.span?.start, &it.message))) {
            Some((at, message)) => format!("{}:{}: {message}", at.line, at.column),
            // Wrong argument types are first reported as an internal error.
            None => message[message.find("No function matches").unwrap_or(0)..].to_owned(),
        })
    })
}

pub(super) fn of_execution(error: &DataFusionError) -> QueryError {
    convert(error, QueryError::Execution)
}

fn convert(error: &DataFusionError, other: impl FnOnce(String) -> QueryError) -> QueryError {
    match error.find_root() {
        DataFusionError::External(inner) => {
            inner.downcast_ref::<QueryError>().cloned().unwrap_or_else(|| other(inner.to_string()))
        }
        DataFusionError::NotImplemented(what) => other(format!("not supported: {what}")),
        DataFusionError::Internal(what) => other(what.clone()),
        root => other(root.message().into_owned()),
    }
}
