//! Read-only views of alerts, alert groups, receivers and silences, for the Alertmanager API and the web UI. They show
//! the current state, not the state at the last notification.

mod alert;
mod filter;
mod group;
mod receiver;
mod silence;
mod snapshot;
mod status;

#[cfg(test)]
mod tests;

pub use crate::rfc3339::shown;
pub use alert::{GettableAlert, ReceiverName};
pub use filter::AlertFilter;
pub use group::GettableGroup;
pub use receiver::{GettableReceiver, receivers};
pub use silence::{GettableSilence, SilenceFilter, silence, silences};
pub use snapshot::Snapshot;
pub(crate) use snapshot::{Firing, Sources};
pub use status::{State, Status};
