//! What an import reports for one block.

use pharos_model::causes::with_causes;

use super::account::Counts;
use super::recorded::Records;
use super::source::DownloadError;
use super::transfer::TransferError;
use crate::client::ClientError;

/// The result of importing a block.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub is_complete: bool,
    /// Whether it is incomplete only because the retention does not keep all of it.
    pub is_only_expired: bool,
    pub message: String,
    pub series: Counts,
    /// The progress that shows the block to be stored.
    pub records: Records,
}

impl Outcome {
    pub(super) fn complete(message: &str, records: Records) -> Self {
        Self { is_complete: true, message: message.to_owned(), records, ..Self::default() }
    }

    pub(super) fn incomplete(message: String) -> Self {
        Self { message, ..Self::default() }
    }

    pub(super) fn expired(message: String) -> Self {
        Self { is_only_expired: true, ..Self::incomplete(message) }
    }

    pub(super) fn with_remark(mut self, remark: Option<String>) -> Self {
        self.message.extend(remark.map(|remark| format!("; {remark}")));
        self
    }

    /// Makes the outcome incomplete if there is a `fault`.
    pub(super) fn with_fault(self, fault: Option<String>) -> Self {
        if fault.is_none() {
            return self;
        }
        Self { is_complete: false, is_only_expired: false, ..self }.with_remark(fault)
    }

    pub(super) fn with_series(self, series: Counts) -> Self {
        Self { series, ..self }.with_remark((series != Counts::default()).then(|| series.to_string()))
    }
}

/// Describes why a block has failed. Returns the error itself if the other blocks would fail too.
pub(super) fn failure(error: TransferError) -> Result<String, TransferError> {
    Ok(match error {
        TransferError::Block(error) => format!("not imported: it is damaged: {}", with_causes(&error)),
        TransferError::Download(DownloadError::Object(error)) => {
            format!("not imported: it cannot be downloaded: {}", with_causes(&error))
        }
        TransferError::Server(ClientError::Refused { status, text, .. }) if status.is_client_error() => {
            format!("not imported, or not as a whole: {text}")
        }
        other => return Err(other),
    })
}
