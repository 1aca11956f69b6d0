//! Requests to the other nodes, and the choice of the node that gets them.

pub mod broadcast;
pub mod client;
pub mod manifests;
pub mod partition_locator;
