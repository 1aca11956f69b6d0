//! Forms or joins the cluster.

pub(crate) mod formation;
pub(crate) mod load;
pub(crate) mod membership;
