//! All conversions between call errors and gRPC statuses.

use pharos_model::NodeId;
use tonic::{Code, Status};

use super::identity::AuthError;
use crate::peers::CallError;

/// Maximum size of an error message, which is sent in a header.
const REASON_BYTES_MAX: usize = 2048;

/// Returns the status for an error of the service itself.
pub(super) fn rejected(error: &CallError) -> Status {
    Status::aborted(truncated(error.to_string()))
}

/// Returns the status for a request that was not read because its caller failed authentication.
pub(super) fn permission_denied(rejection: &AuthError) -> Status {
    Status::permission_denied(truncated(rejection.to_string()))
}

/// Returns the status for a request that was not started because a concurrency limit was reached.
pub(super) fn resource_exhausted(reason: String) -> Status {
    Status::resource_exhausted(truncated(reason))
}

/// Returns the status for a malformed request.
pub(super) fn invalid_argument(reason: &str) -> Status {
    Status::invalid_argument(reason)
}

/// Converts a status to the error that the caller sees.
pub(super) fn call_error(node: NodeId, status: &Status) -> CallError {
    match status.code() {
        Code::Aborted => CallError::Rejected { reason: status.message().to_owned() },
        Code::PermissionDenied | Code::ResourceExhausted | Code::InvalidArgument => {
            CallError::Unreachable { node, reason: status.message().to_owned() }
        }
        _ => CallError::NoResponse { node, reason: status_text(status) },
    }
}

/// Formats a status, including the causes that its message omits.
pub(super) fn status_text(status: &Status) -> String {
    let mut words = status.message().to_owned();
    let mut cause = std::error::Error::source(status);
    while let Some(error) = cause {
        let text = error.to_string();
        if !words.contains(&text) {
            words = if words.is_empty() { text } else { format!("{words}: {text}") };
        }
        cause = error.source();
    }
    if words.is_empty() { status.code().to_string() } else { words }
}

pub(super) fn truncated(mut reason: String) -> String {
    if reason.len() > REASON_BYTES_MAX {
        reason.truncate(reason.floor_char_boundary(REASON_BYTES_MAX));
        reason.push_str(" ...");
    }
    reason
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_calls_that_certainly_did_not_start_are_unreachable() {
        let check = |status: Status| call_error(NodeId(1), &status);
        let reason = "why".to_owned();
        assert_eq!(check(Status::aborted("why")), CallError::Rejected { reason: reason.clone() });
        assert_eq!(
            check(resource_exhausted(reason.clone())),
            CallError::Unreachable { node: NodeId(1), reason: reason.clone() }
        );
        assert_eq!(check(Status::unknown("why")), CallError::NoResponse { node: NodeId(1), reason: reason.clone() });
        assert_eq!(check(Status::cancelled("why")), CallError::NoResponse { node: NodeId(1), reason });
    }

    #[test]
    fn a_long_reason_is_cut_between_characters() {
        let cut = truncated("ä".repeat(5000));
        assert!(cut.len() <= REASON_BYTES_MAX + 4 && cut.ends_with(" ..."), "{}", cut.len());
        assert_eq!(truncated("short".to_owned()), "short");
    }
}
