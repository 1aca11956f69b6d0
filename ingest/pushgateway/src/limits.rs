//! The size limits of one group, which the parsers and the checks share.

/// Maximum size of one group, in bytes.
pub const GROUP_BYTES_MAX: usize = 1 << 20;
/// The error for a push that cannot fit into a group. The parsers return it as soon as that is certain.
pub const GROUP_TOO_LARGE: &str =
    "the group would take more than 1048576 bytes: push fewer metrics, or delete groups that are no longer needed";
/// Maximum number of labels of a metric, which is the limit for any series.
pub(crate) const LABELS_MAX: usize = 4_096;
/// Maximum size of a protobuf body. It exceeds a group's size to allow for framing and for fields that are not stored.
pub(crate) const PROTOBUF_BYTES_MAX: usize = GROUP_BYTES_MAX + GROUP_BYTES_MAX / 4;
/// The bytes that a stored label takes in addition to its name and value.
pub(crate) const LABEL_FRAMING_BYTES: usize = 6;

pub(crate) fn too_many_labels() -> String {
    format!("a metric has more than {LABELS_MAX} labels")
}
