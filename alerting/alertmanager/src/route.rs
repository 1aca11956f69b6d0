//! Routing: which receivers an alert goes to, and how it is grouped. The result depends only on the configuration and
//! the alert's labels.

mod key;
mod tree;

pub use key::{group_key, group_labels};
pub use tree::{Node, Tree};

#[cfg(test)]
mod amtool_tests;
#[cfg(test)]
mod tests;
