//! Who is notified of an alert, and together with which others. Follows from the configuration alone.

mod key;
mod tree;

pub use key::{group_key, group_labels};
pub use tree::{Node, Tree};

#[cfg(test)]
mod amtool_tests;
#[cfg(test)]
mod tests;
