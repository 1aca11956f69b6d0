//! The streamed remote read response. Each frame holds chunks of one series and is preceded by its length and a
//! checksum.

use std::iter::Peekable;
use std::sync::Arc;

use pharos_model::LabelSet;
use pharos_query::value::Series;
use pharos_remote_read::message::{Chunk, ChunkedReadResponse, ChunkedSeries, labels};
use pharos_tsdb_block::chunk::{self, EncodedChunk, SeriesSamples};
use pharos_tsdb_block::crc32c;
use prost::Message;

/// Returns the frames of one series. A frame is closed once its labels and chunks reach `bytes_max`, so its last chunk
/// may exceed the limit.
pub(super) fn of_series(
    series: &Series,
    query_index: usize,
    external: &LabelSet,
    bytes_max: usize,
) -> impl Iterator<Item = Vec<u8>> + use<> {
    let labels = labels(&series.labels, external);
    let of_labels: usize = labels.iter().map(Message::encoded_len).sum();
    let mut chunks = encode(series).into_iter().peekable();
    std::iter::from_fn(move || {
        let chunks = take(&mut chunks, bytes_max.saturating_sub(of_labels));
        let series = ChunkedSeries { labels: labels.clone(), chunks };
        (!series.chunks.is_empty()).then(|| {
            let response = ChunkedReadResponse { chunked_series: vec![series], query_index: query_index as i64 };
            framed(&response.encode_to_vec())
        })
    })
}

fn encode(series: &Series) -> Vec<EncodedChunk> {
    let (ts, values): (Vec<_>, Vec<_>) = series.samples.iter().map(|sample| (sample.ts, sample.value)).unzip();
    let histograms = series.histograms.iter().map(|sample| (sample.ts, Arc::clone(&sample.histogram)));
    let (histogram_ts, histograms): (Vec<_>, Vec<_>) = histograms.unzip();
    let samples = SeriesSamples {
        ts: &ts,
        values: &values,
        histogram_ts: &histogram_ts,
        histograms: &histograms,
        start_timestamps: &series.start_timestamps,
    };
    chunk::encode(samples).collect()
}

/// Takes chunks until they reach `bytes_max`. Takes at least one if any is left.
fn take(chunks: &mut Peekable<impl Iterator<Item = EncodedChunk>>, bytes_max: usize) -> Vec<Chunk> {
    let mut taken = Vec::new();
    let mut bytes = 0;
    while taken.is_empty() || bytes < bytes_max {
        let Some(EncodedChunk { min_ts, max_ts, encoding, data }) = chunks.next() else { break };
        let chunk = Chunk { min_time_ms: min_ts, max_time_ms: max_ts, r#type: encoding as i32, data };
        bytes += chunk.encoded_len();
        taken.push(chunk);
    }
    taken
}

fn framed(message: &[u8]) -> Vec<u8> {
    let mut frame = Vec::with_capacity(message.len() + 14);
    prost::encoding::encode_varint(message.len() as u64, &mut frame);
    frame.extend(crc32c(message).to_be_bytes());
    frame.extend_from_slice(message);
    frame
}

#[cfg(test)]
mod tests {
    use pharos_model::Sample;

    use super::*;

    #[test]
    fn a_long_series_goes_on_in_the_next_frame() {
        let samples = (0..500).map(|at| Sample { ts: at * 1000, value: at as f64 }).collect();
        let labels = LabelSet::from_pairs([("__name__", "a"), ("zone", "own")]);
        let series = Series { labels, samples, ..Series::default() };
        let external = LabelSet::from_pairs([("replica", "1"), ("zone", "x")]);
        let read = |bytes_max| -> Vec<ChunkedReadResponse> {
            let frames = of_series(&series, 3, &external, bytes_max);
            frames
                .map(|frame| {
                    let mut rest = &frame[..];
                    let length = prost::encoding::decode_varint(&mut rest).unwrap() as usize;
                    let (sum, message) = rest.split_first_chunk::<4>().unwrap();
                    assert_eq!((message.len(), u32::from_be_bytes(*sum)), (length, crc32c(message)));
                    ChunkedReadResponse::decode(message).unwrap()
                })
                .collect()
        };
        let chunks = |frames: &[ChunkedReadResponse]| -> Vec<Vec<(i64, i64)>> {
            let times = |frame: &ChunkedReadResponse| {
                let chunks = frame.chunked_series[0].chunks.iter();
                chunks.map(|chunk| (chunk.min_time_ms / 1000, chunk.max_time_ms / 1000)).collect()
            };
            frames.iter().map(times).collect()
        };
        let whole = read(1 << 20);
        assert_eq!(chunks(&whole), [[(0, 119), (120, 239), (240, 359), (360, 479), (480, 499)]]);
        let names: Vec<_> =
            whole[0].chunked_series[0].labels.iter().map(|label| (&*label.name, &*label.value)).collect();
        assert_eq!((names, whole[0].query_index), (vec![("__name__", "a"), ("replica", "1"), ("zone", "own")], 3));
        assert_eq!(chunks(&read(0)).len(), 5);
        let none = Series { labels: series.labels.clone(), ..Series::default() };
        assert_eq!(of_series(&none, 0, &external, 1).count(), 0);
    }
}
