//! Wire encoding of the batches of one partition: Arrow's IPC stream format, split into frames that each start with a
//! length and a checksum. A transport may split and merge the bytes freely.
//!
//! The checksum catches corruption that TCP misses. It also protects Arrow's reader, which panics if the lengths in its
//! headers are wrong.

use arrow::array::RecordBatch;
use arrow::buffer::Buffer;
use arrow_ipc::reader::StreamDecoder;
use arrow_ipc::writer::StreamWriter;
use bytes::{Bytes, BytesMut};
use datafusion::common::{DataFusionError, Result, exec_datafusion_err, exec_err};
use datafusion::execution::SendableRecordBatchStream;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt, stream};
use lz4_flex::block;
use twox_hash::XxHash3_64;

type Pieces = BoxStream<'static, Result<Bytes, String>>;

/// Maximum frame size in bytes. A batch with the labels of a million series is too large to send over a connection in
/// one piece.
const FRAME_BYTES_MAX: usize = 128 << 10;
/// Size of the frame header: the content length (4 bytes) and the checksum (8 bytes), both little-endian.
const HEADER_BYTES: usize = 12;
/// Maximum size of the content of a frame before compression, which leaves room for LZ4 to expand it.
const UNCOMPRESSED_BYTES_MAX: usize = 112 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Framing {
    /// Each batch is sent as soon as it arrives.
    Plain,
    /// Small batches wait for the next, so that most fragments need one frame. Its content is an LZ4 block after its size.
    Compressed,
}

impl Framing {
    fn frames(self, bytes: &[u8]) -> Vec<Bytes> {
        match self {
            Self::Plain => bytes.chunks(FRAME_BYTES_MAX - HEADER_BYTES).map(framed).collect(),
            Self::Compressed => {
                bytes.chunks(UNCOMPRESSED_BYTES_MAX).map(|part| framed(&block::compress_prepend_size(part))).collect()
            }
        }
    }

    fn open(self, content: Bytes) -> Result<Buffer> {
        if self == Self::Plain {
            return Ok(content.into());
        }
        let invalid = |error: block::DecompressError| exec_datafusion_err!("a frame cannot be decompressed: {error}");
        let (size, compressed) = block::uncompressed_size(&content).map_err(invalid)?;
        if size > UNCOMPRESSED_BYTES_MAX {
            return exec_err!("a frame of {size} bytes exceeds the size limit");
        }
        Ok(block::decompress(compressed, size).map_err(invalid)?.into())
    }
}

/// Encodes batches into frames.
pub(crate) fn write(batches: SendableRecordBatchStream, framing: Framing) -> impl Stream<Item = Result<Bytes, String>> {
    let schema = batches.schema();
    let writer = StreamWriter::try_new(Vec::new(), &schema).map_err(DataFusionError::from);
    let batches = batches.map(Some).chain(stream::once(std::future::ready(None)));

    let pieces = batches.scan(Some(writer), move |state, batch| {
        let written = state.take().map(|writer| {
            let mut writer = writer?;
            let may_wait = batch.is_some() && framing == Framing::Compressed;
            match batch {
                Some(batch) => writer.write(&batch?)?,
                None => writer.finish()?,
            }

            let waits = may_wait && writer.get_ref().len() < UNCOMPRESSED_BYTES_MAX;
            let bytes = if waits { Vec::new() } else { std::mem::take(writer.get_mut()) };
            *state = Some(Ok(writer));
            Ok(bytes)
        });
        std::future::ready(written)
    });

    pieces.flat_map(move |written: Result<Vec<u8>>| {
        let cut: Vec<_> = match written {
            Ok(bytes) => framing.frames(&bytes).into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error.to_string())],
        };
        stream::iter(cut)
    })
}

fn framed(part: &[u8]) -> Bytes {
    let mut frame = Vec::with_capacity(HEADER_BYTES + part.len());
    frame.extend_from_slice(&(part.len() as u32).to_le_bytes());
    frame.extend_from_slice(&XxHash3_64::oneshot(part).to_le_bytes());
    frame.extend_from_slice(part);
    frame.into()
}

/// Removes the next frame from the received bytes and returns its content, or `None` if the frame is incomplete.
fn take_frame(came: &mut BytesMut) -> Result<Option<Bytes>> {
    let Some((header, content)) = came.split_first_chunk::<HEADER_BYTES>() else { return Ok(None) };
    let [length @ .., _, _, _, _, _, _, _, _] = header;
    let length = u32::from_le_bytes(*length) as usize;
    if length > FRAME_BYTES_MAX - HEADER_BYTES {
        return exec_err!("a frame of {length} bytes exceeds the size limit");
    }
    if content.len() < length {
        return Ok(None);
    }
    let frame = came.split_to(HEADER_BYTES + length).freeze();
    let content = frame.slice(HEADER_BYTES..);
    match XxHash3_64::oneshot(&content).to_le_bytes() == frame[HEADER_BYTES - 8..HEADER_BYTES] {
        true => Ok(Some(content)),
        false => exec_err!("frame checksum mismatch"),
    }
}

/// Decodes the output of `write`. Fails if the stream ends in the middle of a frame or an Arrow message.
pub(crate) fn read(pieces: Pieces, framing: Framing) -> impl Stream<Item = Result<RecordBatch>> {
    let rest = Buffer::from(Vec::<u8>::new());
    let reader = Reader { pieces, framing, came: BytesMut::new(), decoder: StreamDecoder::new(), rest };
    stream::try_unfold(reader, |mut reader| async move { Ok(reader.next().await?.map(|batch| (batch, reader))) })
}

struct Reader {
    pieces: Pieces,
    framing: Framing,
    /// Received bytes that do not form a complete frame yet.
    came: BytesMut,
    decoder: StreamDecoder,
    /// Frame content that has not been decoded yet.
    rest: Buffer,
}

impl Reader {
    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        loop {
            if let Some(batch) = self.decoder.decode(&mut self.rest)? {
                return Ok(Some(batch));
            }
            if let Some(frame) = take_frame(&mut self.came)? {
                self.rest = self.framing.open(frame)?;
                continue;
            }
            match self.pieces.next().await {
                Some(Ok(piece)) => self.came.extend_from_slice(&piece),
                Some(Err(reason)) => return exec_err!("{reason}"),
                None if self.came.is_empty() && self.decoder.finish().is_ok() => return Ok(None),
                None => return exec_err!("the stream stopped within a batch"),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{BinaryArray, Float64Array};
    use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
    use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
    use futures::TryStreamExt;
    use futures::executor::block_on;

    use super::*;
    use crate::batch::{BatchBuilder, Row, RowBatch};

    fn schema() -> SchemaRef {
        let fields = vec![Field::new("labels", DataType::Binary, false), Field::new("value", DataType::Float64, true)];
        Arc::new(Schema::new(fields))
    }

    fn batch(rows: usize, label_bytes: usize) -> RecordBatch {
        let labels = BinaryArray::from_iter_values((0..rows).map(|row| vec![row as u8; label_bytes]));
        let values = Float64Array::from_iter((0..rows).map(|row| (row % 3 > 0).then_some(row as f64)));
        RecordBatch::try_new(schema(), vec![Arc::new(labels), Arc::new(values)]).unwrap()
    }

    fn pieces(batches: Vec<Result<RecordBatch>>) -> Vec<Result<Bytes, String>> {
        pieces_with(batches, Framing::Plain)
    }

    fn pieces_with(batches: Vec<Result<RecordBatch>>, framing: Framing) -> Vec<Result<Bytes, String>> {
        let batches = RecordBatchStreamAdapter::new(schema(), stream::iter(batches));
        block_on(write(Box::pin(batches), framing).collect())
    }

    fn came(pieces: Vec<Result<Bytes, String>>) -> Result<Vec<RecordBatch>> {
        block_on(read(stream::iter(pieces).boxed(), Framing::Plain).try_collect())
    }

    #[test]
    fn batches_come_as_they_were_sent() {
        for sent in [vec![], vec![batch(0, 3)], vec![batch(5, 3), batch(1, 0)], vec![batch(200, 50_000), batch(7, 9)]] {
            let pieces = pieces(sent.iter().cloned().map(Ok).collect());
            assert!(pieces.iter().flatten().all(|piece| piece.len() <= FRAME_BYTES_MAX));
            assert_eq!(came(pieces.clone()).unwrap(), sent);
            let whole = pieces.into_iter().map(Result::unwrap).collect::<Vec<_>>().concat();
            for cut in [1, 5, 4096, whole.len()].into_iter().filter(|cut| whole.len() / cut < 100_000) {
                let rebuilt = whole.chunks(cut.max(1)).map(|part| Ok(Bytes::copy_from_slice(part))).collect();
                assert_eq!(came(rebuilt).unwrap(), sent, "pieces of {cut}");
            }
        }
    }

    #[test]
    fn small_batches_share_a_compressed_frame_and_noise_still_fits() {
        let frame_sizes = |sent: Vec<RecordBatch>| {
            let pieces = pieces_with(sent.iter().cloned().map(Ok).collect(), Framing::Compressed);
            let received = read(stream::iter(pieces.clone()).boxed(), Framing::Compressed);
            assert_eq!(block_on(received.try_collect::<Vec<_>>()).unwrap(), sent);
            pieces.iter().flatten().map(Bytes::len).collect::<Vec<_>>()
        };
        assert!(matches!(frame_sizes(vec![batch(20, 1_000), batch(1, 9)])[..], [..2_000]));

        let mut noise = vec![0; 2 * FRAME_BYTES_MAX];
        fastrand::Rng::with_seed(1).fill(&mut noise);
        let columns = vec![Arc::new(BinaryArray::from_iter_values([noise])) as _, batch(1, 0).column(1).clone()];
        assert_eq!(frame_sizes(vec![RecordBatch::try_new(schema(), columns).unwrap(), batch(3, 3)]).len(), 4);
    }

    #[test]
    fn received_rows_are_charged_about_their_size() {
        let values = [1.0; 64];
        for count in [100, 2_000] {
            let mut builder = BatchBuilder::new(values.len());
            let row = Row { labels: &[], drop_name: false, present: &[u64::MAX], values: &values, histograms: None };
            (0..count).for_each(|_| builder.push(row));
            let size = builder.bytes();
            let sent = builder.finish().unwrap().into_record();

            let batches = RecordBatchStreamAdapter::new(sent.schema(), stream::iter([Ok(sent)]));
            let received = read(write(Box::pin(batches), Framing::Compressed).boxed(), Framing::Compressed);
            let received = block_on(received.try_collect::<Vec<_>>()).unwrap().remove(0);
            let charged = RowBatch::new(received).unwrap().bytes();
            assert!((size..2 * size).contains(&charged), "{charged} bytes are charged for {size}");
        }
    }

    #[test]
    fn a_frame_cannot_claim_an_unbounded_size() {
        let error = Framing::Compressed.open(Bytes::from_static(&[0xff; 8])).unwrap_err();
        assert!(error.to_string().contains("cannot be decompressed"), "{error}");

        let valid = block::compress_prepend_size(&vec![0; UNCOMPRESSED_BYTES_MAX + 1]);
        let error = Framing::Compressed.open(valid.into()).unwrap_err();
        assert!(error.to_string().contains("exceeds the size limit"), "{error}");
    }

    #[test]
    fn an_error_follows_the_batches_that_preceded_it() {
        let mut pieces = pieces(vec![Ok(batch(2, 2)), exec_err!("no more")]);
        let last = pieces.pop().unwrap();
        assert!(last.unwrap_err().contains("no more"));
        assert_eq!(came(pieces).unwrap(), [batch(2, 2)]);
    }

    #[test]
    fn a_frame_that_was_changed_on_the_way_is_an_error() {
        let sent = pieces(vec![Ok(batch(3, 4))]);
        for (index, piece) in sent.iter().flatten().enumerate() {
            for at in 0..piece.len() {
                let damaged_at = |damaged: Vec<u8>| {
                    let mut sent = sent.clone();
                    sent[index] = Ok(damaged.into());
                    came(sent)
                };
                let mut damaged = piece.to_vec();
                damaged[at] ^= 0x40;
                assert!(damaged_at(damaged).is_err());
                // This layer does not detect the loss of a whole frame. The trailer or a batch is then missing.
                assert!(at == 0 || damaged_at(piece[..at].to_vec()).is_err());
            }
        }
    }

    #[test]
    fn pieces_that_end_within_a_batch_are_an_error() {
        let mut sent = pieces(vec![Ok(batch(200, 50_000))]);
        assert!(sent.len() > 3);
        sent.truncate(3);
        assert!(came(sent).unwrap_err().to_string().contains("stopped within a batch"));
    }
}
