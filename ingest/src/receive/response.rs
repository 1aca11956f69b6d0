//! The outcomes of a write request: stored, rejected permanently, or to be retried later.

use std::collections::BTreeSet;
use std::time::Duration;

use http::StatusCode;
use pharos_append::AppendError;
use pharos_model::TenantId;

use crate::compression::BodyError;
use crate::wire::WireError;

/// The counts for a request. With HTTP 204, the whole request succeeded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteSummary {
    /// The number of samples that are durable.
    pub samples: usize,
    /// How many of `samples` are native histograms.
    pub histograms: usize,
    /// How many of `samples` were already stored with the same value.
    pub duplicates: usize,
    pub exemplars: usize,
    /// What was skipped because the other server of an HA pair owns its time.
    pub deduplicated: Skipped,
    /// What the tenant's drop rules matched.
    pub dropped: Skipped,
}

/// What was accepted but is deliberately not stored. The other counts do not include it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Skipped {
    pub floats: usize,
    pub histograms: usize,
    pub exemplars: usize,
}

impl Skipped {
    pub fn plus(self, other: Self) -> Self {
        Self {
            floats: self.floats + other.floats,
            histograms: self.histograms + other.histograms,
            exemplars: self.exemplars + other.exemplars,
        }
    }
}

impl WriteSummary {
    pub fn is_wholly_deduplicated(&self) -> bool {
        self.samples + self.exemplars == 0 && self.deduplicated != Skipped::default()
    }
}

/// The running totals over the parts of a request.
#[derive(Debug, Default)]
pub(crate) struct Total {
    summary: WriteSummary,
    samples: usize,
    refused: usize,
    first: Option<String>,
    /// The reason why some samples were left out, for which the request fails once all others are stored.
    pub(super) retry: Option<WriteError>,
    /// Whether the last pass had a delta of a standby whose copy has yet to be counted.
    pub(super) has_waiting_deltas: bool,
    /// The tenants of a split request that had rejected samples.
    refusing: BTreeSet<TenantId>,
}

/// Maximum number of tenants that an error names. Prometheus logs only its first kilobyte.
const NAMED_TENANTS_MAX: usize = 20;

impl Total {
    /// Like [`Self::add`], for one tenant's share of a part.
    pub(super) fn add_share(
        &mut self,
        tenant: TenantId,
        mut written: Result<WriteSummary, WriteError>,
    ) -> Result<(), WriteError> {
        if let Err(WriteError::PartlyRejected { first, .. }) = &mut written {
            first.insert_str(0, &format!("in {tenant}: "));
            self.refusing.insert(tenant);
        }
        self.add(written)
    }

    /// Adds the result of one part. A returned error applies to the whole request.
    pub(super) fn add(&mut self, written: Result<WriteSummary, WriteError>) -> Result<(), WriteError> {
        let stored = match written {
            Ok(summary) => {
                self.samples += summary.samples;
                summary
            }
            Err(WriteError::PartlyRejected { first, refused, samples, stored }) => {
                self.samples += samples;
                self.refused += refused;
                self.first.get_or_insert(first);
                stored
            }
            Err(WriteError::AwaitsDelta) => {
                self.has_waiting_deltas = true;
                return Ok(());
            }
            Err(error) => return Err(error),
        };

        self.summary.samples += stored.samples;
        self.summary.histograms += stored.histograms;
        self.summary.duplicates += stored.duplicates;
        self.summary.exemplars += stored.exemplars;
        self.summary.dropped = self.summary.dropped.plus(stored.dropped);
        Ok(())
    }

    pub(super) fn add_deduplicated(&mut self, dropped: Skipped) {
        self.summary.deduplicated = self.summary.deduplicated.plus(dropped);
    }

    pub(crate) fn write_result(self) -> Result<WriteSummary, WriteError> {
        match self.first {
            None => Ok(self.summary),
            Some(mut first) => {
                let Self { summary: stored, samples, refused, refusing, .. } = self;
                if !refusing.is_empty() {
                    let names: Vec<&str> = refusing.iter().take(NAMED_TENANTS_MAX).map(TenantId::as_str).collect();
                    let more = if refusing.len() > names.len() { " and others" } else { "" };
                    first = format!("samples of {}{more} were refused, first {first}", names.join(", "));
                }
                Err(WriteError::PartlyRejected { first, refused, samples, stored })
            }
        }
    }
}

/// The reason why a request did not fully succeed.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// The content type or encoding is not supported.
    #[error("{0}")]
    MediaType(String),
    #[error(transparent)]
    Body(#[from] BodyError),
    #[error(transparent)]
    Protobuf(#[from] WireError),
    #[error("request has more than {max} {what}, the limit of one request")]
    TooMany { what: &'static str, max: usize },
    /// Some samples were rejected permanently. The others were stored.
    #[error("{first} ({refused} of {samples} samples refused, the others are stored)")]
    PartlyRejected { first: String, refused: usize, samples: usize, stored: WriteSummary },
    /// Some samples are in the future according to this node's clock, which may be wrong. The others were stored.
    #[error(
        "{ahead} of {samples} samples are too far in the future for this node's clock, which may be behind: send them again"
    )]
    Ahead { ahead: usize, samples: usize },
    /// The request came from this cluster's own `remote_write`. Accepting it would forward the samples in an endless
    /// loop.
    #[error("this request comes from this cluster's own remote_write: its configured url points back to this cluster")]
    OwnSender,
    /// The standby of an HA pair has to keep its samples, because they are needed if it gets elected.
    #[error("the elected server of HA cluster {cluster:?} is behind this one and may have failed: retry later")]
    AwaitsElection { cluster: String },
    /// The same for a delta, which would otherwise be missing from its total for good.
    #[error("the elected server of the HA pair has not sent a delta of this request: retry later")]
    AwaitsDelta,
    /// The limit on concurrent requests has been reached.
    #[error("too many write requests at once ({max})")]
    Busy { max: usize },
    #[error("this node is overloaded, and scrapes or rules need its CPU time: retry later")]
    Shed,
    /// The memory budget for request bodies has no room for the decompressed or decoded request.
    #[error("the memory for request bodies is in use: retry later")]
    NoMemory,
    #[error(transparent)]
    TooMuchMemory(NeedsTooMuchMemory),
    #[error(transparent)]
    Append(#[from] AppendError),
}

/// The error for a request that cannot fit into the node's memory, so that a retry would not help.
#[derive(Debug, thiserror::Error)]
#[error("the request needs more than {max} bytes of memory: send smaller requests, or raise --memory.limit")]
pub struct NeedsTooMuchMemory {
    pub max: usize,
}

/// The default retry delay.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The retry delay while a clock needs to be corrected.
const CLOCK_RETRY_AFTER: Duration = Duration::from_secs(5);
/// The retry delay while the configuration needs to be corrected.
const CONFIG_RETRY_AFTER: Duration = Duration::from_secs(60);

impl WriteError {
    /// Returns the HTTP status. A 4xx makes the sender drop the request (including 429, unless it is configured
    /// otherwise), and 503 makes it retry.
    pub fn status(&self) -> StatusCode {
        match self {
            Self::MediaType(_) => StatusCode::UNSUPPORTED_MEDIA_TYPE,
            Self::Body(error) if error.is_too_large() => StatusCode::PAYLOAD_TOO_LARGE,
            Self::TooMany { .. } | Self::TooMuchMemory(_) | Self::Protobuf(WireError::TooMany { .. }) => {
                StatusCode::PAYLOAD_TOO_LARGE
            }
            Self::Body(_)
            | Self::Protobuf(_)
            | Self::PartlyRejected { .. }
            | Self::Append(AppendError::TooLarge { .. } | AppendError::View(_)) => StatusCode::BAD_REQUEST,
            // A 5xx keeps the samples queued at the sender until an operator fixes the configuration.
            Self::OwnSender => StatusCode::LOOP_DETECTED,
            Self::Busy { .. }
            | Self::Shed
            | Self::NoMemory
            | Self::Ahead { .. }
            | Self::AwaitsElection { .. }
            | Self::AwaitsDelta
            | Self::Append(_) => StatusCode::SERVICE_UNAVAILABLE,
        }
    }

    /// Returns how long the sender should wait before retrying, in whole seconds and at least one. Returns `None` if it
    /// should not retry.
    pub fn retry_after(&self) -> Option<Duration> {
        let wait = match self {
            Self::Busy { .. }
            | Self::Shed
            | Self::NoMemory
            | Self::AwaitsElection { .. }
            | Self::AwaitsDelta
            | Self::Append(AppendError::Timeout(_) | AppendError::TooManyTenants { .. }) => RETRY_AFTER,
            Self::Ahead { .. } => CLOCK_RETRY_AFTER,
            Self::OwnSender => CONFIG_RETRY_AFTER,
            Self::Append(
                AppendError::Overloaded { retry_after, .. }
                | AppendError::DiskFull { retry_after, .. }
                | AppendError::Unavailable { retry_after, .. },
            ) => *retry_after,
            _ => return None,
        };
        Some(Duration::from_secs(wait.as_secs() + u64::from(wait.subsec_nanos() > 0)).max(RETRY_AFTER))
    }
}
