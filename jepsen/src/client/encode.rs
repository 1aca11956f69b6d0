//! Encodes samples as a Remote Write 1.0 body, which is snappy-compressed protobuf.

use bytes::Bytes;

use crate::history::Sample;

const BALLAST_SERIES: u32 = 32;
const BALLAST_LABEL_BYTES: usize = 32 << 10;
/// Nodes reject future samples before the WAL, but old ones only when they apply them.
const BALLAST_TS_MS: i64 = 1;

/// The metric whose cardinality explodes.
pub const EXPLODING_METRIC: &str = "jepsen_requests_total";
const EXPLOSION_SERIES: u32 = 500;
/// Long label values fill the heads with fewer series, which shortens a run.
const REQUEST_ID_BYTES: usize = 512;

/// Encodes the request that carries a writer's samples. The samples of each series must be adjacent.
pub fn encode(metric: &str, writer: u32, samples: &[Sample]) -> Bytes {
    let mut body = Vec::new();
    for run in samples.chunk_by(|a, b| a.series == b.series) {
        let mut fields = labels(metric, writer, run[0].series);
        run.iter().for_each(|sample| put_sample(&mut fields, sample));
        field(&mut body, 0x0a, &fields);
    }
    compress(&body)
}

/// Encodes about 1 MiB of incompressible series whose samples are too old. They pass through the WAL of
/// every replica and are then rejected, so they use disk space and leave nothing behind.
pub fn encode_ballast(seed: u64) -> Bytes {
    let mut rng = fastrand::Rng::with_seed(seed);
    let mut body = Vec::new();
    for series in 0..BALLAST_SERIES {
        let padding: String = std::iter::repeat_with(|| rng.alphanumeric()).take(BALLAST_LABEL_BYTES).collect();
        let mut fields = labels("jepsen_ballast", 0, series);
        put_label(&mut fields, "z", &padding);
        put_sample(&mut fields, &Sample { series, ts_ms: BALLAST_TS_MS, value: 0 });
        field(&mut body, 0x0a, &fields);
    }
    compress(&body)
}

/// Encodes one sample each of series that no other request has.
pub fn encode_explosion(ts_ms: i64) -> Bytes {
    let mut body = Vec::new();
    for series in 0..EXPLOSION_SERIES {
        let request_id: String = std::iter::repeat_with(fastrand::alphanumeric).take(REQUEST_ID_BYTES).collect();
        let mut fields = labels(EXPLODING_METRIC, 0, series);
        put_label(&mut fields, "x_request_id", &request_id);
        put_sample(&mut fields, &Sample { series, ts_ms, value: 1 });
        field(&mut body, 0x0a, &fields);
    }
    compress(&body)
}

/// Encodes one series with `count` empty samples. It is a small request that takes much memory to decode.
pub fn encode_oversized(count: usize) -> Bytes {
    let mut body = Vec::new();
    field(&mut body, 0x0a, &[labels(EXPLODING_METRIC, 0, 0), [0x12, 0].repeat(count)].concat());
    compress(&body)
}

fn compress(body: &[u8]) -> Bytes {
    snap::raw::Encoder::new().compress_vec(body).expect("a body far below snappy's limit").into()
}

fn put_sample(fields: &mut Vec<u8>, sample: &Sample) {
    let mut message = vec![0x09];
    message.extend_from_slice(&(sample.value as f64).to_le_bytes());
    message.push(0x10);
    varint(&mut message, sample.ts_ms as u64);
    field(fields, 0x12, &message);
}

fn put_label(fields: &mut Vec<u8>, name: &str, value: &str) {
    let mut label = Vec::new();
    field(&mut label, 0x0a, name.as_bytes());
    field(&mut label, 0x12, value.as_bytes());
    field(fields, 0x0a, &label);
}

/// Encodes the labels of a series. `instance` differs for each series, so that a writer's series spread over the
/// partitions.
fn labels(metric: &str, writer: u32, series: u32) -> Vec<u8> {
    let series = series.to_string();
    let writer = writer.to_string();
    let instance = format!("series-{series}");
    let labels =
        [("__name__", metric), ("instance", &instance), ("job", "jepsen"), ("series", &series), ("writer", &writer)];
    let mut fields = Vec::new();
    for (name, value) in labels {
        put_label(&mut fields, name, value);
    }
    fields
}

fn field(out: &mut Vec<u8>, tag: u8, bytes: &[u8]) {
    out.push(tag);
    varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

fn varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_follows_the_remote_write_protocol() {
        let sample = Sample { series: 1000, ts_ms: 300, value: 2 };
        let body = snap::raw::Decoder::new().decompress_vec(&encode("m", 1, &[sample])).unwrap();
        let labels = b"\n\r\n\x08__name__\x12\x01m\n\x17\n\x08instance\x12\x0bseries-1000\n\r\n\x03job\x12\x06jepsen\n\x0e\n\x06series\x12\x041000\n\x0b\n\x06writer\x12\x011";
        let value = b"\x12\x0c\x09\0\0\0\0\0\0\0\x40\x10\xac\x02";
        let mut expected = vec![0x0a, (labels.len() + value.len()) as u8];
        expected.extend_from_slice(labels);
        expected.extend_from_slice(value);
        assert_eq!(body, expected);
    }
}
