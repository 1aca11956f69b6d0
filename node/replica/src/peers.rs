//! Requests between nodes other than those of Raft: their types, both of their ends, and the choice of the node that
//! gets them.
//!
//! A new request needs a number in [`PeerMethod`], a type with [`peer_request!`](crate::peer_request), a handler in
//! [`Handlers`], and a row in `docs/format/wire.md`.

mod method;
mod request;

pub mod broadcast;
pub mod client;
mod handlers;
pub mod manifests;
pub mod partition_locator;
mod pieces;
pub mod reachability;

pub use handlers::Handlers;
pub use method::PeerMethod;
pub use pieces::to_stream;
pub use request::{Empty, Message, PeerRequest, Raw, kind, rejected};

#[cfg(test)]
mod tests;
