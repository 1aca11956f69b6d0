//! Cuts large messages into the pieces of an upload or a download, and joins them again.

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use pharos_rpc::peers::{ByteStream, CallError};

use super::request::rejected;

const PIECE_BYTES: usize = 256 << 10;

pub fn to_stream(whole: Bytes) -> ByteStream {
    cut(whole, PIECE_BYTES)
}

pub(super) fn cut(whole: Bytes, piece_bytes: usize) -> ByteStream {
    let starts = (0..whole.len()).step_by(piece_bytes);
    stream::iter(starts.map(move |at| Ok(whole.slice(at..whole.len().min(at + piece_bytes))))).boxed()
}

/// Joins the pieces. `reserve` is called with the size of each piece before it is kept.
pub(super) async fn join<E: From<CallError>>(
    mut pieces: ByteStream,
    bytes_max: usize,
    mut reserve: impl FnMut(usize) -> Result<(), E>,
) -> Result<Bytes, E> {
    let mut whole = Vec::new();
    while let Some(piece) = pieces.try_next().await? {
        if whole.len() + piece.len() > bytes_max {
            return Err(rejected(format!("a message between nodes exceeds {bytes_max} bytes")).into());
        }
        reserve(piece.len())?;
        whole.extend_from_slice(&piece);
    }
    Ok(whole.into())
}

pub(super) async fn join_up_to(pieces: ByteStream, bytes_max: usize) -> Result<Bytes, CallError> {
    join(pieces, bytes_max, |_| Ok(())).await
}
