//! Connections to the other nodes: joining the cluster, locating partitions and sending requests.

pub mod broadcast;
pub mod client;
pub mod formation;
pub mod load;
pub mod manifests;
pub mod membership;
pub mod partition_locator;
