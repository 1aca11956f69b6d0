//! The priority of a query, which chooses its threads on the coordinator and on the workers.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    /// An overloaded worker never refuses it.
    Rule,
    Request,
    /// A request of a tenant that keeps the coordinator busy.
    Background,
}
