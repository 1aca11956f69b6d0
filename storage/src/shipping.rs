//! WAL shipping: copies a partition's unsealed samples to the object store, and replays them after a disaster.
//!
//! The leader writes a *chain* of objects. It starts with a *base*, which is a Raft snapshot of the heads, and
//! continues with *segments*, which hold the commands applied since. Applying is deterministic, so every prefix of a
//! chain yields a state that the partition once had. The layout is in `docs/format/shipped-wal.md`, and the reasons are
//! in `docs/adr/0024-wal-shipping.md`.
//!
//! Invariants:
//! - A key is never written with two different contents.
//! - A chain is deleted only after a later base is complete, and only by a leader whose [`ChainLedger`] shows that
//!   it has the chain's commands.

mod context;
mod shipper;

mod deletion_mark;
mod deletions;
mod ledger;
mod load;
mod replay;
mod stored;

mod encoding;
mod names;
mod plan;

pub use context::ShippingContext;
pub use deletion_mark::DeletionMark;
pub use deletions::{Applied, LogPosition, record_deletion, record_replacement};
pub(crate) use deletions::{
    RECORDS_AT_ONCE, REPLACEMENT_SUFFIX, delete_records_of, deletions_folder, deletions_of_tenant, list_records,
    read_records,
};
pub(crate) use encoding::decode;
pub use ledger::{ChainLedger, KnownChains};
pub use load::LoadError;
pub(crate) use load::{Intact, Loaded, current_chain, lacks_end, load, recorded_end};
pub(crate) use names::ObjectName;
pub use replay::{Misplaced, Replay, ReplayError, ReplayTarget, Replayed, protect, unprotect};
pub(crate) use shipper::delete_chains;
pub use shipper::{Leadership, ShipError, Shipper, ShippingStatus};
pub(crate) use stored::give_up_chains;
pub use stored::{ForeignObject, StoredChains};

#[cfg(test)]
mod tests;
