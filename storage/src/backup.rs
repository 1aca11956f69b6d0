//! The object store as a backup: finds out what a restore would bring back, copies a store that is in use, and undoes
//! a takeover. None of this needs a running cluster. See `docs/adr/0043-provable-backups.md`.

mod survey;

mod accepted_loss;
mod copy;
mod give_back;
mod knock;

mod error;
mod hole;
mod inventory;
mod json_object;
mod stored_manifest;

pub use accepted_loss::AcceptedLoss;
pub use copy::{CopyError, CopyProgress, copy};
pub use error::BackupError;
pub use give_back::{GiveBack, Takeover};
pub use hole::{Hole, HoleKind};
pub use inventory::Inventory;
pub use knock::{Knock, KnockResponse, NodeKnock, Standing};
pub use survey::{Findings, Survey, TenantRange, check_receipts, partitions_in};
