//! The properties that every run must satisfy. Each check returns the violations that it finds.

pub(super) mod clocks;
pub(super) mod elements;
pub(super) mod leaders;
pub(super) mod registers;
