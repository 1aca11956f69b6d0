//! What alerting does about late sources (ADR 68). Their progress comes from [`pharos_write::sources`].

pub(super) mod alert;
mod hold;
pub(crate) mod problems;
pub(crate) mod repair;
