//! The single place where errors are converted to HTTP responses in the format of the Prometheus API.

use std::time::Duration;

use axum::response::{IntoResponse, Response};
use http::{HeaderValue, StatusCode, header};
use pharos_cluster::meta::{DocumentError, MetaError, ResolveError};
use pharos_cluster::proposer::ProposeError;
use pharos_maintenance::retention::RetentionError;
use pharos_memory::MemoryError;
use pharos_model::causes::with_causes;
use pharos_node::ReplayRefused;
use pharos_query::QueryError;
use pharos_rules::replay::ReplayError;
use pharos_storage::manifest::CommitError;
use pharos_storage::select::ReadError;
use pharos_write::tenant_limits::LimitError;
use serde_json::json;

use super::body::BodyError;

/// The `Retry-After` of temporary errors, which is about the duration of an election.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// The `errorType` of an API response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorType {
    BadData,
    Execution,
    Timeout,
    Canceled,
    Internal,
    Unavailable,
    NotFound,
    Unauthorized,
    Forbidden,
    TooManyRequests,
    /// A concurrent write won.
    Conflict,
    /// The request body exceeds its limit. Clients see the type `bad_data`.
    TooLarge,
}

impl ErrorType {
    fn as_str(self) -> &'static str {
        match self {
            Self::BadData | Self::TooLarge => "bad_data",
            Self::Execution => "execution",
            Self::Timeout => "timeout",
            Self::Canceled => "canceled",
            Self::Internal => "internal",
            Self::Unavailable => "unavailable",
            Self::NotFound => "not_found",
            Self::Unauthorized => "unauthorized",
            Self::Forbidden => "forbidden",
            Self::TooManyRequests => "too_many_requests",
            Self::Conflict => "conflict",
        }
    }

    fn status(self) -> StatusCode {
        match self {
            Self::BadData => StatusCode::BAD_REQUEST,
            Self::Execution => StatusCode::UNPROCESSABLE_ENTITY,
            Self::Timeout | Self::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            // This is nginx's "client closed request" status, which Prometheus also uses.
            Self::Canceled => StatusCode::from_u16(499).expect("three digits"),
            Self::Internal => StatusCode::INTERNAL_SERVER_ERROR,
            Self::NotFound => StatusCode::NOT_FOUND,
            Self::Unauthorized => StatusCode::UNAUTHORIZED,
            Self::Forbidden => StatusCode::FORBIDDEN,
            Self::TooManyRequests => StatusCode::TOO_MANY_REQUESTS,
            Self::Conflict => StatusCode::CONFLICT,
            Self::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        }
    }
}

/// A failed API call.
#[derive(Clone, Debug)]
pub(crate) struct ApiError {
    pub kind: ErrorType,
    pub message: String,
    /// How long the client should wait before it retries. `None` if a retry would not help.
    pub retry_after: Option<Duration>,
}

impl ApiError {
    pub(crate) fn new(kind: ErrorType, message: impl Into<String>) -> Self {
        Self { kind, message: message.into(), retry_after: None }
    }

    /// Creates an error for a request that may succeed when it is retried.
    pub(crate) fn temporary(message: impl Into<String>) -> Self {
        Self { retry_after: Some(RETRY_AFTER), ..Self::new(ErrorType::Unavailable, message) }
    }

    pub(crate) fn bad_data(message: impl Into<String>) -> Self {
        Self::new(ErrorType::BadData, message)
    }

    pub(crate) fn status(&self) -> StatusCode {
        self.kind.status()
    }

    /// Creates an error of the form `invalid parameter "start": …`.
    pub(crate) fn invalid_parameter(name: &str, reason: impl std::fmt::Display) -> Self {
        Self::bad_data(format!("invalid parameter \"{name}\": {reason}"))
    }

    /// Converts the error to a plain text response, which is easier to read in a scraper's log.
    pub(crate) fn into_plain(self) -> Response {
        let response = (self.status(), format!("{}\n", self.message)).into_response();
        with_retry_after(response, self.retry_after)
    }
}

impl From<LimitError> for ApiError {
    fn from(error: LimitError) -> Self {
        let kind = match error.retry_after {
            // Retries during an outage are not the sender's fault, and a 429 would make it drop its samples.
            Some(_) if error.is_unconfirmed => ErrorType::Unavailable,
            Some(_) => ErrorType::TooManyRequests,
            None => ErrorType::BadData,
        };
        Self { retry_after: error.retry_after, ..Self::new(kind, error.to_string()) }
    }
}

/// Adds a `Retry-After` header if `wait` is set.
pub(crate) fn with_retry_after(mut response: Response, wait: Option<Duration>) -> Response {
    if let Some(wait) = wait {
        response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from(wait.as_secs()));
    }
    response
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let body = json!({"status": "error", "errorType": self.kind.as_str(), "error": self.message});
        let json = [(header::CONTENT_TYPE, "application/json")];
        let response = (self.status(), json, body.to_string()).into_response();
        with_retry_after(response, self.retry_after)
    }
}

impl From<QueryError> for ApiError {
    fn from(error: QueryError) -> Self {
        let kind = match &error {
            QueryError::Parse(_) => return Self::invalid_parameter("query", error),
            QueryError::Timeout { .. } => ErrorType::Timeout,
            QueryError::Canceled { .. } => ErrorType::Canceled,
            QueryError::QueueFull { .. } => ErrorType::TooManyRequests,
            QueryError::Read(error) => return error.clone().into(),
            QueryError::Unplaced(_)
            | QueryError::Overloaded { .. }
            | QueryError::Worker { .. }
            | QueryError::UnreadableReplica { .. }
            | QueryError::SourceUnavailable(_)
            | QueryError::OutdatedLayout { .. }
            | QueryError::Memory(MemoryError::Busy { .. }) => {
                return Self::temporary(error.to_string());
            }
            QueryError::Internal(_) => ErrorType::Internal,
            QueryError::Execution(_)
            | QueryError::RemoteStore(_)
            | QueryError::TooManySamples { .. }
            | QueryError::MemoryLimit { .. }
            | QueryError::FetchLimit(_)
            | QueryError::Memory(MemoryError::TooMuch { .. }) => ErrorType::Execution,
        };

        let may_be_overload = matches!(error, QueryError::Timeout { .. } | QueryError::QueueFull { .. });
        Self { retry_after: may_be_overload.then_some(RETRY_AFTER), ..Self::new(kind, error.to_string()) }
    }
}

impl IntoResponse for BodyError {
    fn into_response(self) -> Response {
        with_retry_after((self.status(), format!("{self}\n")).into_response(), self.retry_after())
    }
}

impl From<BodyError> for ApiError {
    fn from(error: BodyError) -> Self {
        let kind = match &error {
            BodyError::TooLarge { .. } | BodyError::Broken(_) => ErrorType::BadData,
            BodyError::TooMuchMemory(_) => ErrorType::TooLarge,
            BodyError::Full { .. } => ErrorType::Unavailable,
            BodyError::TimedOut { .. } => ErrorType::Timeout,
        };
        let retry_after = error.retry_after();
        Self { retry_after, ..Self::new(kind, format!("error parsing form values: {error}")) }
    }
}

impl From<ReplayRefused> for ApiError {
    fn from(error: ReplayRefused) -> Self {
        match error {
            ReplayRefused::Invalid(reason) => Self::bad_data(reason),
            ReplayRefused::Limit(error) => error.into(),
            ReplayRefused::Busy(reason) => Self::new(ErrorType::TooManyRequests, reason),
            ReplayRefused::Timeout { .. } => Self::new(ErrorType::Timeout, error.to_string()),
            ReplayRefused::Replay(ReplayError::Unavailable(reason)) => Self::temporary(reason),
            ReplayRefused::Replay(error) => Self::new(ErrorType::Execution, error.to_string()),
        }
    }
}

impl From<MetaError> for ApiError {
    fn from(error: MetaError) -> Self {
        let kind = match &error {
            MetaError::Refused { reason } => return Self::new(ErrorType::Execution, reason.clone()),
            MetaError::Propose(ProposeError::TooLarge { .. }) => ErrorType::BadData,
            MetaError::Read(_) | MetaError::Propose(_) => {
                let text = format!(
                    "{}. Changing members or configuration requires a quorum of the metadata group: `pharos cluster status` shows its voters. If their disks are lost, use `pharos cluster recover`",
                    with_causes(&error)
                );
                return Self::temporary(text);
            }
            MetaError::NoCluster => return Self::temporary(error.to_string()),
            MetaError::Protocol { .. } => ErrorType::Unavailable,
            MetaError::UnexpectedResponse => ErrorType::Internal,
        };
        Self::new(kind, with_causes(&error))
    }
}

impl From<DocumentError> for ApiError {
    fn from(error: DocumentError) -> Self {
        match error {
            DocumentError::Conflict { .. } => Self::new(
                ErrorType::Conflict,
                format!("{error}: read it again, and pass its current version as the expected version"),
            ),
            DocumentError::Overtaken { .. } => Self::temporary(format!("{error}: read it again")),
            DocumentError::Meta(error) => error.into(),
        }
    }
}

impl From<RetentionError> for ApiError {
    fn from(error: RetentionError) -> Self {
        match error {
            RetentionError::NothingAnnounced | RetentionError::OtherChange => {
                Self::new(ErrorType::Conflict, error.to_string())
            }
            RetentionError::InvalidRecord(reason) => Self::new(ErrorType::Internal, reason),
            RetentionError::Metadata(error) => error.into(),
            RetentionError::Measure(error) => error.into(),
        }
    }
}

impl From<ResolveError> for ApiError {
    fn from(error: ResolveError) -> Self {
        let kind = match &error {
            ResolveError::Unknown { .. } => ErrorType::NotFound,
            ResolveError::Ambiguous { .. } => ErrorType::BadData,
        };
        Self::new(kind, error.to_string())
    }
}

impl From<CommitError> for ApiError {
    fn from(error: CommitError) -> Self {
        match &error {
            CommitError::Manifest { .. } => Self::new(ErrorType::Internal, with_causes(&error)),
            CommitError::Object(_)
            | CommitError::Pointer(_)
            | CommitError::Contended { .. }
            | CommitError::Lost { .. }
            | CommitError::Read(_)
            | CommitError::Deposed { .. } => Self::temporary(with_causes(&error)),
        }
    }
}

impl From<ReadError> for ApiError {
    fn from(error: ReadError) -> Self {
        match &error {
            ReadError::DamagedChunk { .. } | ReadError::DataFile { .. } => {
                Self::new(ErrorType::Internal, error.to_string())
            }
            ReadError::ObjectStore(_) | ReadError::Stopped(_) | ReadError::Elsewhere { .. } => {
                Self::temporary(error.to_string())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use pharos_cluster::read_error::ReadError as MetaReadError;
    use pharos_model::PartitionId;
    use pharos_wal::entry::GroupId;

    use super::*;

    #[test]
    fn a_transient_read_error_is_retryable_and_corruption_is_not() {
        let elsewhere = ReadError::Elsewhere { partition: PartitionId(3), reason: "nobody leads it".to_owned() };
        for error in [elsewhere, ReadError::ObjectStore("timeout".to_owned()), ReadError::Stopped("it ends".to_owned())]
        {
            let responses = [ApiError::from(error.clone()), ApiError::from(QueryError::from(error))];
            assert!(
                responses.iter().all(|response| response.status() == 503 && response.retry_after == Some(RETRY_AFTER))
            );
        }
        let damaged = ReadError::DataFile { file: "a".to_owned(), reason: "checksum".to_owned() };
        let response = ApiError::from(QueryError::from(damaged));
        assert_eq!((response.status().as_u16(), response.retry_after), (500, None));
    }

    #[test]
    fn a_full_memory_budget_is_retryable_and_an_oversized_request_is_not() {
        let busy = ApiError::from(QueryError::from(MemoryError::Busy { limit_bytes: 7 }));
        assert_eq!((busy.status().as_u16(), busy.retry_after), (503, Some(RETRY_AFTER)));
        let never = ApiError::from(QueryError::from(MemoryError::TooMuch { limit_bytes: 7 }));
        assert_eq!((never.status().as_u16(), never.retry_after), (422, None));
        assert!([busy, never].iter().all(|error| error.message.contains("--query.max-total-memory")));
    }

    #[test]
    fn errors_of_the_metadata_group_map_to_responses() {
        let refused = ApiError::from(MetaError::Refused { reason: "drain it first".to_owned() });
        assert_eq!((refused.status().as_u16(), refused.message.as_str()), (422, "drain it first"));
        let nobody = MetaReadError::NotLeader { group: GroupId(0), leader: None };
        let silent = ApiError::from(MetaError::Read(nobody));
        assert_eq!((silent.status().as_u16(), silent.retry_after), (503, Some(RETRY_AFTER)));
        assert!(silent.message.contains("none is known") && silent.message.contains("voters"), "{}", silent.message);
        let conflict = ApiError::from(DocumentError::Conflict { name: "a".to_owned(), current: 7 });
        assert_eq!(conflict.status().as_u16(), 409);
        assert!(conflict.message.contains("version 7"), "{}", conflict.message);
        let overtaken = ApiError::from(DocumentError::Overtaken { name: "a".to_owned(), current: 17 });
        assert_eq!(overtaken.status().as_u16(), 503, "it may have been written");
    }

    #[test]
    fn every_sign_of_overload_says_when_to_retry() {
        let timeout = QueryError::Timeout { phase: "query queue" };
        for error in
            [timeout, QueryError::QueueFull { limit: 1 }, QueryError::Overloaded(pharos_query::error::Shed::Waited)]
        {
            assert_eq!(ApiError::from(error).retry_after, Some(RETRY_AFTER));
        }
    }
}
