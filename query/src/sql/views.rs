//! The built-in views. To add one, add a row to [`VIEWS`] and describe it in `docs/manual/sql.md`.

/// A named query over metric tables. It hides a metric of the same name.
pub(super) struct View {
    pub name: &'static str,
    pub sql: &'static str,
    /// The metrics that it reads, each with the labels that it uses. They exist for the view even without data.
    pub metrics: &'static [(&'static str, &'static [&'static str])],
}

pub(super) const VIEWS: &[View] = &[];
