//! What an import reports for one block.

use pharos_model::causes::with_causes;

use super::recorded::Records;
use super::source::DownloadError;
use super::transfer::TransferError;
use crate::client::ClientError;

/// The result of importing a block.
#[derive(Debug)]
pub(super) struct Outcome {
    pub is_complete: bool,
    pub message: String,
    /// The progress that shows the block to be stored.
    pub records: Records,
}

impl Outcome {
    pub(super) fn complete(message: &str, records: Records) -> Self {
        Self { is_complete: true, message: message.to_owned(), records }
    }

    pub(super) fn incomplete(message: String) -> Self {
        Self { is_complete: false, message, records: Records::new() }
    }

    pub(super) fn with_remark(mut self, remark: Option<String>) -> Self {
        self.message.extend(remark.map(|remark| format!("; {remark}")));
        self
    }

    /// Makes the outcome incomplete if there is a `fault`.
    pub(super) fn with_fault(self, fault: Option<String>) -> Self {
        if fault.is_some() { Self::incomplete(self.message).with_remark(fault) } else { self }
    }

    /// Returns the error itself if the other blocks would fail too.
    pub(super) fn from_error(error: TransferError) -> Result<Self, TransferError> {
        Ok(Self::incomplete(match error {
            TransferError::Block(error) => format!("not imported: it is damaged: {}", with_causes(&error)),
            TransferError::Download(DownloadError::Object(error)) => {
                format!("not imported: it cannot be downloaded: {}", with_causes(&error))
            }
            TransferError::Server(ClientError::Refused { status, text, .. }) if status.is_client_error() => {
                format!("not imported, or not as a whole: {text}")
            }
            other => return Err(other),
        }))
    }
}
