//! Receives Prometheus remote write 1.0 and 2.0. This module handles the headers and message formats, and
//! [`crate::receive`] does the rest.

mod body;
mod headers;
mod receiver;
mod v2;

pub use body::RequestBody;
pub use headers::{RequestHeaders, Version};
pub use receiver::Admission;

#[cfg(test)]
mod tests;
