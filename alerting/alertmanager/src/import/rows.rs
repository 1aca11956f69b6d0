//! Files of protobuf messages, each behind its length.

use prost::Message;

use super::Imported;

/// Reads all rows that can be read. One that is damaged is passed over; what comes after a wrong length is lost.
pub(super) fn read<M: Message + Default>(bytes: &[u8]) -> Imported<M> {
    let (mut items, mut left_out) = (Vec::new(), Vec::new());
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
