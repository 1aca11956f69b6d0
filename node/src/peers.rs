//! Forms or joins the cluster.

mod configuration_digest;
pub(crate) mod formation;
pub(crate) mod load;
pub(crate) mod membership;
