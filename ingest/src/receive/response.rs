//! What a sender is told: stored, do not send again, or send again later.

use std::time::Duration;

use http::StatusCode;
use pharos_append::AppendError;

use crate::compression::BodyError;
use crate::wire::WireError;

/// What became of a request. With HTTP 204 it succeeded as a whole.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteSummary {
    /// Samples that are durable now.
    pub samples: usize,
    /// Those of them that are native histograms.
    pub histograms: usize,
    /// Those of them that were there before with the same value.
    pub duplicates: usize,
    pub exemplars: usize,
}

/// What has become of the parts of a request so far.
#[derive(Debug, Default)]
pub(crate) struct Total {
    summary: WriteSummary,
    samples: usize,
    refused: usize,
    first: Option<String>,
}

impl Total {
    /// Takes in a part. An error is one of the whole request.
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
            Err(error) => return Err(error),
        };
        self.summary.samples += stored.samples;
        self.summary.histograms += stored.histograms;
        self.summary.duplicates += stored.duplicates;
        self.summary.exemplars += stored.exemplars;
        Ok(())
    }

    pub(crate) fn answer(self) -> Result<WriteSummary, WriteError> {
        match self.first {
            None => Ok(self.summary),
            Some(first) => {
                let Self { summary: stored, samples, refused, .. } = self;
                Err(WriteError::PartlyRejected { first, refused, samples, stored })
            }
        }
    }
}

/// Why a request did not succeed as a whole.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// Not the format that is spoken here.
    #[error("{0}")]
    MediaType(String),
    #[error(transparent)]
    Body(#[from] BodyError),
    #[error(transparent)]
    Protobuf(#[from] WireError),
    #[error("request has more than {max} {what}, the limit of one request")]
    TooMany { what: &'static str, max: usize },
    /// Some samples can never be stored; the others are.
    #[error("{first} ({refused} of {samples} samples refused, the others are stored)")]
    PartlyRejected { first: String, refused: usize, samples: usize, stored: WriteSummary },
    /// Some samples are of the future, if this node's clock is right, which it may not be. The others are stored.
    #[error(
        "{ahead} of {samples} samples are too far in the future for this node's clock, which may be behind: send them again"
    )]
    Ahead { ahead: usize, samples: usize },
    /// Taken, it would be sent once more, and come again.
    #[error(
        "this request comes from remote_write of this very cluster: the url that it is configured with leads back here"
    )]
    OwnSender,
    /// The limit of concurrent requests.
    #[error("too many write requests at once ({max})")]
    Busy { max: usize },
    #[error(transparent)]
    Append(#[from] AppendError),
}

/// Asked of senders that have to come again where nothing better is known.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Asked of senders while somebody puts a clock right.
const CLOCK_RETRY_AFTER: Duration = Duration::from_secs(5);
/// The same of a configuration.
const CONFIG_RETRY_AFTER: Duration = Duration::from_secs(60);

impl WriteError {
    /// The answer's status: 4xx makes a sender drop the request (429 too, unless it is told otherwise), 503 makes it come again.
    pub fn status(&self) -> StatusCode {
        match self {
            Self::MediaType(_) => StatusCode::UNSUPPORTED_MEDIA_TYPE,
            Self::Body(error) if error.is_too_large() => StatusCode::PAYLOAD_TOO_LARGE,
            Self::TooMany { .. } => StatusCode::PAYLOAD_TOO_LARGE,
            Self::Body(_)
            | Self::Protobuf(_)
            | Self::PartlyRejected { .. }
            | Self::Append(AppendError::TooLarge { .. }) => StatusCode::BAD_REQUEST,
            // The samples stay where they are until somebody puts the configuration right.
            Self::OwnSender => StatusCode::LOOP_DETECTED,
            Self::Busy { .. } | Self::Ahead { .. } | Self::Append(_) => StatusCode::SERVICE_UNAVAILABLE,
        }
    }

    /// How long the sender should wait; whole seconds, at least one. `None` where it should not come again.
    pub fn retry_after(&self) -> Option<Duration> {
        let wait = match self {
            Self::Busy { .. } | Self::Append(AppendError::Timeout(_) | AppendError::TooManyTenants { .. }) => {
                RETRY_AFTER
            }
            Self::Ahead { .. } => CLOCK_RETRY_AFTER,
            Self::OwnSender => CONFIG_RETRY_AFTER,
            Self::Append(
                AppendError::Overloaded { retry_after, .. }
                | AppendError::DiskFull { retry_after }
                | AppendError::Unavailable { retry_after, .. },
            ) => *retry_after,
            _ => return None,
        };
        Some(Duration::from_secs(wait.as_secs() + u64::from(wait.subsec_nanos() > 0)).max(RETRY_AFTER))
    }
}
