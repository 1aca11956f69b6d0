//! The size limits of one group, and the errors that the parsers and the checks share.

/// Maximum size of one group, in bytes.
pub const GROUP_BYTES_MAX: usize = 1 << 20;
/// Maximum number of labels of a metric, which is the limit for any series.
pub(crate) const LABELS_MAX: usize = 4_096;
/// Maximum size of a protobuf body. It exceeds a group's size to allow for framing and for fields that are not stored.
pub(crate) const PROTOBUF_BYTES_MAX: usize = GROUP_BYTES_MAX + GROUP_BYTES_MAX / 4;
/// Maximum size of the names and labels of a push on all lines of the text format.
pub(crate) const TEXT_BYTES_MAX: usize = 16 << 20;
/// The bytes that a stored label takes in addition to its name and value.
pub(crate) const LABEL_FRAMING_BYTES: usize = 6;

/// The reason why the body of a push is rejected before it is proposed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPush {
    /// The push cannot fit into a group. The parsers return this as soon as it is certain.
    #[error(
        "the group would take more than {GROUP_BYTES_MAX} bytes: push fewer metrics, or delete groups that are no longer needed"
    )]
    GroupTooLarge,
    #[error("text format parsing error in line {line}: {problem}")]
    Text { line: usize, problem: String },
    #[error("proto: {0}")]
    Protobuf(String),
    #[error("{}", too_many_labels())]
    TooManyLabels,
    #[error("the names and labels would take more than {TEXT_BYTES_MAX} bytes in the text format")]
    TextTooLarge,
}

pub(crate) fn too_many_labels() -> String {
    format!("a metric has more than {LABELS_MAX} labels")
}
