//! Reads the frames of a streamed response. Each frame consists of a length, a checksum and a message.

use bytes::{Buf, Bytes, BytesMut};
use pharos_http_client::body_problem;
use pharos_tsdb_block::crc32c;
use reqwest::Response;

/// The maximum size of the varint length prefix, in bytes.
const LENGTH_BYTES_MAX: usize = 10;
const CHECKSUM_BYTES: usize = 4;

pub(crate) struct Frames {
    response: Response,
    /// The bytes that have been received but not yet returned.
    came: BytesMut,
    frame_bytes_max: u64,
}

impl Frames {
    pub(crate) fn new(response: Response, frame_bytes_max: u64) -> Self {
        Self { response, came: BytesMut::new(), frame_bytes_max }
    }

    /// Returns the next message, or `None` at the end of the response.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, String> {
        let length = loop {
            match length_of(&self.came) {
                Some((length, bytes)) => {
                    self.came.advance(bytes);
                    break length;
                }
                None if self.came.len() >= LENGTH_BYTES_MAX => {
                    return Err("a frame has an invalid length prefix".into());
                }
                None if self.more().await? => {}
                None if self.came.is_empty() => return Ok(None),
                None => return Err("unexpected EOF".into()),
            }
        };

        let max = self.frame_bytes_max;
        if length > max {
            return Err(format!("message size exceeded the limit {max} bytes; got: {length} bytes"));
        }

        let length = usize::try_from(length).map_err(|error| error.to_string())?;
        while self.came.len() < CHECKSUM_BYTES + length {
            if !self.more().await? {
                return Err("unexpected EOF".into());
            }
        }

        let checksum = self.came.get_u32();
        let message = self.came.split_to(length).freeze();
        match crc32c(&message) == checksum {
            true => Ok(Some(message)),
            false => Err("corrupted frame; checksum mismatch".into()),
        }
    }

    /// Receives more bytes of the response. Returns `false` at its end.
    async fn more(&mut self) -> Result<bool, String> {
        let piece = self.response.chunk().await.map_err(|error| body_problem(&error))?;
        self.came.extend_from_slice(piece.as_deref().unwrap_or_default());
        Ok(piece.is_some())
    }
}

/// Decodes a LEB128 varint. Returns its value and its length in bytes.
fn length_of(bytes: &[u8]) -> Option<(u64, usize)> {
    let end = bytes.iter().take(LENGTH_BYTES_MAX).position(|byte| byte & 0x80 == 0)?;
    let groups = bytes[..=end].iter().rev();
    Some((groups.fold(0, |number, byte| number << 7 | u64::from(byte & 0x7f)), end + 1))
}
