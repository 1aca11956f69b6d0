//! Splits canonical label bytes into pieces of one label each.

use pharos_model::labels::{Label, iter_canonical, iter_encoded};

/// Returns the pieces of valid canonical label bytes, in order.
pub(super) fn split(labels: &[u8]) -> impl Iterator<Item = &[u8]> {
    iter_encoded(labels).map(|label| label.encoded)
}

/// Returns the name and value of one piece.
pub(super) fn parse(piece: &[u8]) -> Label<'_> {
    iter_canonical(piece).next().expect("a piece holds a label")
}
