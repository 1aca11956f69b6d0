//! Translates the resources of the Prometheus Operator into scrape jobs, rule groups and parts of an Alertmanager
//! configuration. Reading and replicating the objects is left to the caller.
//!
//! A [`Policy`] selects objects and says how far each namespace is trusted. [`translate()`] converts one object by the
//! tables of its fields, and validates the result with the parsers of the configuration files.
//!
//! Invariants:
//!
//! - The result depends only on the arguments, so all nodes agree on it.
//! - Only fields that a table lists reach the result, and those that use the node's files or identity need trust.
//! - The verdict on an object does not depend on its Secrets, and no reason quotes their values.

mod kind;
mod rejection;
mod selector;
mod sources;

mod adoption;
mod policy;
mod quota;

mod client;
mod fields;
mod translate;

mod alerting;
mod rules;
mod scrape;

pub mod convert;

#[cfg(test)]
mod tests;

pub use alerting::Fragment;
pub use kind::{Kind, ObjectId};
pub use policy::{Limits, MatcherStrategy, Policy, Selection, Tenancy};
pub use quota::Quota;
pub use rejection::Rejection;
pub use scrape::{Job, Survivors};
pub use selector::{Labels, Selector};
pub use sources::{Reference, SourceKind, Sources};
pub use translate::{Output, Translation, translate};
