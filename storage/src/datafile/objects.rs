//! Uploads a data file to the object store while it is still being encoded, followed by its index.
//!
//! Encoding runs on a blocking thread and passes its output to the upload through a short queue. Memory use is bounded
//! by one row group, the queue and one upload part, regardless of the size of the file.

use std::io::{self, Write};

use bytes::Bytes;
use futures::future::join_all;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use super::FileSummary;
use crate::keys::index_key;
use crate::object::{Bucket, ObjectError, Upload};
use crate::read::{CancelCheck, ReadError, run_blocking_with_waits};

/// Maximum number of pieces that are queued for upload.
const QUEUE_PIECES: usize = 4;
const PIECE_BYTES: usize = 1 << 20;

/// Durably writes the data file that `encode` produces, and its index. If there are no samples, creates no object and
/// returns `None`.
pub(crate) async fn write_objects<E>(
    bucket: &Bucket,
    key: &str,
    encode: impl FnOnce(UploadWriter, &CancelCheck) -> Result<FileSummary, E> + Send + 'static,
) -> Result<Option<FileSummary>, E>
where
    E: From<ObjectError> + From<ReadError> + Send + 'static,
{
    let encode = move |mut sinks: Vec<UploadWriter>, caller: &CancelCheck| {
        encode(sinks.pop().expect("there is a sink for each key"), caller).map(|summary| vec![summary])
    };
    Ok(write_together(bucket, &[key.to_owned()], encode).await?.pop())
}

/// Writes several files that are encoded together, like [`write_objects`]. If any of them has no samples, none is
/// created.
pub(crate) async fn write_together<E>(
    bucket: &Bucket,
    keys: &[String],
    encode: impl FnOnce(Vec<UploadWriter>, &CancelCheck) -> Result<Vec<FileSummary>, E> + Send + 'static,
) -> Result<Vec<FileSummary>, E>
where
    E: From<ObjectError> + From<ReadError> + Send + 'static,
{
    let mut uploads: Vec<Upload> = keys.iter().map(|key| bucket.upload(key)).collect();
    let (sinks, queues): (Vec<_>, Vec<_>) = keys
        .iter()
        .map(|_| {
            let (pieces, queue) = mpsc::channel(QUEUE_PIECES);
            (UploadWriter { pieces, piece: Vec::new() }, queue)
        })
        .unzip();

    let encoding = run_blocking_with_waits(move |caller| Ok(encode(sinks, caller)));
    let sending = uploads.iter_mut().zip(queues).map(|(upload, queue)| send_all(queue, upload));
    let (encoded, uploaded) = tokio::join!(encoding, join_all(sending));
    let uploaded = uploaded.into_iter().collect::<Result<(), _>>();
    let encoded = encoded.map_err(E::from).and_then(|encoded| encoded);

    let summaries = match uploaded.map_err(E::from).and(encoded) {
        Ok(summaries) if summaries.iter().all(|summary| summary.rows > 0) => summaries,
        other => {
            join_all(uploads.into_iter().map(Upload::abort)).await;
            return other.map(|_| Vec::new());
        }
    };

    for (upload, (key, summary)) in uploads.into_iter().zip(keys.iter().zip(&summaries)) {
        upload.finish().await?;
        bucket.put(&index_key(key), Bytes::from(summary.index.clone())).await?;
    }
    Ok(summaries)
}

/// Uploads the queued pieces. A failure drops the queue, which makes the encoder's next send fail.
async fn send_all(mut queue: mpsc::Receiver<Vec<u8>>, upload: &mut Upload) -> Result<(), ObjectError> {
    while let Some(piece) = queue.recv().await {
        upload.write(&piece).await?;
    }
    Ok(())
}

/// A writer that passes its bytes to an upload, one piece at a time.
pub(crate) struct UploadWriter {
    pieces: mpsc::Sender<Vec<u8>>,
    piece: Vec<u8>,
}

impl UploadWriter {
    fn send(&mut self) -> io::Result<()> {
        let piece = std::mem::take(&mut self.piece);
        pharos_blocking::wait(&Handle::current(), self.pieces.send(piece))
            .map_err(|_| io::Error::new(io::ErrorKind::BrokenPipe, "the upload has ended"))
    }
}

impl Write for UploadWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.piece.extend_from_slice(bytes);
        if self.piece.len() >= PIECE_BYTES {
            self.send()?;
        }
        Ok(bytes.len())
    }

    /// Sends the buffered bytes. The Parquet writer flushes only when it finishes.
    fn flush(&mut self) -> io::Result<()> {
        if self.piece.is_empty() { Ok(()) } else { self.send() }
    }
}
