//! Reader for files of length-delimited protobuf messages.

use prost::Message;

use super::Imported;

/// Decodes as many rows as possible. A corrupt row is skipped, and everything after an invalid length is lost.
pub(super) fn read<M: Message + Default>(bytes: &[u8]) -> Imported<M> {
    let mut items = Vec::new();
    let mut left_out = Vec::new();
    let mut rest = bytes;
    while !rest.is_empty() {
        let at = bytes.len() - rest.len();
        let length = prost::decode_length_delimiter(&mut rest).ok();
        let Some((row, behind)) = length.and_then(|length| rest.split_at_checked(length)) else {
            left_out.push(format!("the file is cut off or damaged from byte {at} on"));
            break;
        };
        match M::decode(row) {
            Ok(message) => items.push(message),
            Err(error) => left_out.push(format!("the row at byte {at} is damaged: {error}")),
        }
        rest = behind;
    }
    Imported { items, left_out }
}
