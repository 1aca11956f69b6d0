//! Fuzzes the decoding of commands and append responses. Any input decodes or fails without huge allocations, and a
//! decoded value survives a round trip.
//!
//! The body of an append record is compressed, so random bytes rarely reach it. An input that begins with `b` is
//! therefore used as the counts and the uncompressed body of a record. `h` does the same for a record with histograms,
//! and `s` for one with start timestamps.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use pharos_storage::record::without_proof::{drop_covered, drop_late, release_ended};
use pharos_storage::record::{
    AppendRecord, AppendRecordBuilder, AppendResponse, Command, choose_ended, decode_delete_response, delete_series,
    drop_tenant, freeze_late, read_reference_time, seal_floor,
};

fuzz_target!(|input: &[u8]| {
    match input.split_first() {
        Some((b'b', rest)) => check(&record_of(1, 3, rest)),
        Some((b'h', rest)) => check(&record_of(5, 4, rest)),
        // The start timestamp rule follows the counts as one more byte.
        Some((b's', rest)) => check(&record_of(6, 5, rest)),
        _ => check(input),
    }
    if let Ok(response) = AppendResponse::decode(input) {
        assert_eq!(AppendResponse::decode(&response.encode()), Ok(response));
    }
    let _ = decode_delete_response(input);
});

fn check(bytes: &[u8]) {
    let Ok(command) = Command::decode(bytes) else { return };
    // Compare the encodings, because commands that contain NaN are not equal to themselves.
    let encoded = encode(&command);
    let again = Command::decode(&encoded).expect("what was encoded decodes");
    assert_eq!(encode(&again), encoded);
}

/// Builds an append record from `input`: the kind, tenant `t`, the limits, `count` counts and the body.
fn record_of(kind: u8, count: usize, input: &[u8]) -> Vec<u8> {
    let (counts, body) = input.split_at(input.len().min(count));
    let mut record = vec![kind, 1, b't', 0, 0, 10];
    record.extend(counts.iter().map(|count| count & 0x7f));
    record.resize(6 + count, 0);
    let mut len = body.len();
    while len >= 0x80 {
        record.push(len as u8 | 0x80);
        len >>= 7;
    }
    record.push(len as u8);
    record.extend_from_slice(&lz4_flex::block::compress(body));
    record
}

fn encode(command: &Command) -> Bytes {
    match command {
        Command::Append(record) => encode_append(record),
        Command::SealFloor { tenant, until_ms } => seal_floor(tenant, *until_ms),
        Command::DropCovered { tenant, until_ms } => drop_covered(tenant, *until_ms),
        Command::FreezeLate { tenant, generation } => freeze_late(tenant, *generation),
        Command::DropLate { tenant, generation } => drop_late(tenant, *generation),
        Command::ChooseEnded { tenant, generation, series } => choose_ended(tenant, *generation, series),
        Command::ReleaseEnded { tenant, generation } => release_ended(tenant, *generation),
        Command::ReplaceSamples(command) => command.encode(),
        Command::DropTenant { tenant } => drop_tenant(tenant),
        Command::ReadReferenceTime { tenant } => read_reference_time(tenant),
        Command::DeleteSeries(command) => {
            delete_series(&command.tenant, &command.matchers, command.range).expect("decoding bounds the matchers")
        }
    }
}

fn encode_append(record: &AppendRecord) -> Bytes {
    let mut builder = AppendRecordBuilder::new(record.tenant.clone(), record.limits);
    let mut histograms = record.histograms.iter().peekable();
    builder.use_start_timestamps(record.start_timestamps.rule);
    builder.set_delta(record.is_delta);
    builder.set_ceiling(record.ceiling_bytes);
    let start_at = |at: usize| record.start_timestamps.all.get(at).copied();
    let mut histogram_at = |at: usize| histograms.next_if(|(position, _)| *position as usize == at);
    for (at, (series, ts)) in record.known_refs.iter().zip(&record.known_ts).enumerate() {
        match histogram_at(at) {
            Some((_, histogram)) => builder.push_known_histogram(*series, *ts, histogram),
            None => builder.push_known(*series, *ts, f64::from_bits(record.known_value_bits[at])),
        }
        start_at(at).into_iter().for_each(|start| builder.start_known(start));
        record.delta_ids.get(at).into_iter().for_each(|id| builder.identify_known(*id));
    }
    for (at, fresh) in record.fresh.iter().enumerate() {
        match histogram_at(record.known_refs.len() + at) {
            Some((_, histogram)) => builder.push_fresh_histogram(&fresh.labels, fresh.ts, histogram),
            None => builder.push_fresh(&fresh.labels, fresh.ts, f64::from_bits(fresh.value_bits)),
        }
        start_at(record.known_refs.len() + at).into_iter().for_each(|start| builder.start_fresh(start));
        record.delta_ids.get(record.known_refs.len() + at).into_iter().for_each(|id| builder.identify_fresh(*id));
    }
    for exemplar in &record.exemplars {
        builder.push_exemplar(&exemplar.series, &exemplar.exemplar);
    }
    builder.finish()
}
