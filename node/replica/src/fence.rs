//! The fence of a partition, which refuses appends that were routed by an outdated tenant registry or without knowledge
//! of a new era. The records are described in `docs/format/tenant-layouts.md` and `docs/format/eras.md`.

use bytes::Bytes;
use parking_lot::Mutex;
use pharos_model::binary::{Malformed, Reader, put_prefixed, put_signed, put_u64, put_varint};
use pharos_model::{RecordKind, ResponseKind, TenantId, TimestampMs};
use pharos_storage::partition::Partition;
use pharos_storage::record::Command;

/// The epoch of samples that return to the partition which they came from, and so pass any fence.
const ANY_EPOCH: u64 = u64::MAX;

#[derive(Debug, Default)]
pub struct Fence(Mutex<State>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct State {
    /// The lowest epoch of the registry whose appends the partition accepts.
    epoch: u64,
    end: Option<EraEnd>,
}

/// The sample time at which an era ends, because the next one starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EraEnd {
    pub era: u64,
    pub at_ms: TimestampMs,
}

/// The reason why a fence has refused an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The registry has reached this epoch.
    Epoch(u64),
    /// The append has a sample beyond the newest era that its router knew.
    EraEnded,
}

impl Fence {
    pub fn epoch(&self) -> u64 {
        self.0.lock().epoch
    }

    /// Applies a command of the fence, or passes the command on to `next` unless it is refused.
    pub(super) fn apply(&self, command: &Bytes, store: &Partition, next: impl FnOnce(&Bytes) -> Bytes) -> Bytes {
        let state = *self.0.lock();
        if let Some((epoch, era, inner)) = open_routed(command) {
            state.refusal(epoch, era, inner).unwrap_or_else(|| next(&command.slice_ref(inner)))
        } else if let Some((epoch, _)) = open(RecordKind::Census as u8, command) {
            self.0.lock().epoch = state.epoch.max(epoch);
            let tenants = store.tenants_with_series();
            let mut response = header(ResponseKind::Tenants as u8, tenants.len() as u64);
            tenants.iter().for_each(|tenant| put_prefixed(&mut response, tenant.as_str().as_bytes()));
            response.into()
        } else if let Some(end) = open_end(RecordKind::EndEra, command) {
            if store.extents().iter().any(|(_, head)| head.max_ts >= Some(end.at_ms)) {
                return Bytes::from_static(&[ResponseKind::HasLaterSamples as u8]);
            }
            // An end is only ever postponed, so a command that arrives late changes nothing.
            self.0.lock().end = state.end.max(Some(end));
            Bytes::new()
        } else if let Some(end) = open_end(RecordKind::EndEraAndSearch, command) {
            // The end is set in any case, because a damaged chunk could make the search differ between replicas.
            self.0.lock().end = state.end.max(Some(end));
            let found =
                |tenant: TenantId| [&[ResponseKind::HasLaterSamples as u8][..], tenant.as_str().as_bytes()].concat();
            store.tenant_with_samples_from(end.at_ms).map(found).unwrap_or_default().into()
        } else if *command == forget_end() {
            self.0.lock().end = None;
            Bytes::new()
        } else if state != State::default() && is_append(command) {
            state.refusal(0, 0, command).unwrap_or_else(|| next(command))
        } else {
            next(command)
        }
    }

    /// Returns an append without the epoch and the era by which it was routed, or the response that refuses it.
    pub(super) fn admit(&self, append: &Bytes) -> Result<Bytes, Bytes> {
        let (epoch, era, inner) = open_routed(append).unwrap_or((0, 0, &append[..]));
        let state = *self.0.lock();
        state.refusal(epoch, era, inner).map_or_else(|| Ok(append.slice_ref(inner)), Err)
    }

    /// Returns nothing for a fence that was never raised.
    pub(super) fn encode(&self) -> Vec<u8> {
        let state = *self.0.lock();
        let mut out = Vec::new();
        if state != State::default() {
            put_u64(&mut out, state.epoch);
        }
        if let Some(EraEnd { era, at_ms }) = state.end {
            put_varint(&mut out, era);
            put_signed(&mut out, at_ms);
        }
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        let mut state = State::default();
        if !reader.is_empty() {
            state.epoch = reader.u64("layout fence")?;
        }
        if !reader.is_empty() {
            state.end = Some(EraEnd { era: reader.varint("era")?, at_ms: reader.signed("end of an era")? });
        }
        reader.end().map(|()| Self(Mutex::new(state)))
    }

    pub(super) fn replace(&self, other: Self) {
        *self.0.lock() = other.0.into_inner();
    }
}

impl State {
    /// Returns the response to an append that is refused. `era` is the newest one that its router knew.
    fn refusal(self, epoch: u64, era: u64, append: &[u8]) -> Option<Bytes> {
        if epoch < self.epoch {
            return Some(header(ResponseKind::Fenced as u8, self.epoch).into());
        }
        let end = self.end.filter(|end| epoch != ANY_EPOCH && era <= end.era)?;
        let Ok(Command::Append(record)) = Command::decode(append) else { return None };
        let times = record.known_ts.iter().chain(record.fresh.iter().map(|fresh| &fresh.ts));
        // The head rejects a sample that is too far ahead by itself, and the others of its record must not wait for it.
        let is_beyond = |ts: &TimestampMs| (end.at_ms..=record.limits.max_timestamp_ms).contains(ts);
        let is_beyond = times.chain(record.start_timestamps.zero_samples()).any(is_beyond);
        // The ends of earlier eras are not kept, so a router that is further behind must update in any case.
        (era < end.era || is_beyond).then(|| Bytes::from_static(&[ResponseKind::EraEnded as u8]))
    }
}

/// Adds the epoch and the newest era by which an append was routed. While both are 0, the command stays as it is.
pub fn routed(epoch: u64, era: usize, command: Bytes) -> Bytes {
    if (epoch, era) == (0, 0) {
        return command;
    }
    let kind = if era == 0 { RecordKind::Routed } else { RecordKind::RoutedInEra };
    let mut out = header(kind as u8, epoch);
    if era > 0 {
        put_varint(&mut out, era as u64);
    }
    [&out[..], &command[..]].concat().into()
}

/// Lets a command that restores the partition's own data pass the fence.
pub fn exempt(command: Bytes) -> Bytes {
    if is_append(&command) { routed(ANY_EPOCH, 0, command) } else { command }
}

pub fn refusal(response: &[u8]) -> Option<Refusal> {
    let by_epoch = open(ResponseKind::Fenced as u8, response).map(|(epoch, _)| Refusal::Epoch(epoch));
    by_epoch.or((response == [ResponseKind::EraEnded as u8]).then_some(Refusal::EraEnded))
}

/// Encodes a command that raises the fence and lists the tenants that have series.
pub fn census(epoch: u64) -> Bytes {
    header(RecordKind::Census as u8, epoch).into()
}

/// Decodes the response to [`census`].
pub fn decode_tenants(response: &[u8]) -> Result<Vec<String>, Malformed> {
    let (count, names) = open(ResponseKind::Tenants as u8, response).ok_or(Malformed("list of tenants"))?;
    let mut reader = Reader::new(names);
    (0..count).map(|_| reader.prefixed_str("tenant id").map(str::to_owned)).collect()
}

/// Encodes a command that ends an era. [`tenant_beyond_end`] decodes the response.
pub fn end_era(EraEnd { era, at_ms }: EraEnd) -> Bytes {
    let mut out = header(RecordKind::EndEraAndSearch as u8, era);
    put_signed(&mut out, at_ms);
    out.into()
}

/// Returns a tenant that has samples beyond the end, if there is one.
pub fn tenant_beyond_end(response: &[u8]) -> Option<String> {
    response.get(1..).map(|tenant| String::from_utf8_lossy(tenant).into_owned())
}

/// Encodes a command that removes the end of an era. It is only for a partition that is being restarted, whose end may
/// belong to an era that recovered metadata has lost. The preparation of an era sets it again after a restart.
pub fn forget_end() -> Bytes {
    Bytes::from_static(&[RecordKind::EndEra as u8])
}

fn is_append(command: &[u8]) -> bool {
    matches!(Command::decode(command), Ok(Command::Append(_)))
}

fn header(kind: u8, number: u64) -> Vec<u8> {
    let mut out = vec![kind];
    put_varint(&mut out, number);
    out
}

/// Returns the number and the remaining bytes of a record, if it is of this kind.
fn open(kind: u8, bytes: &[u8]) -> Option<(u64, &[u8])> {
    let mut reader = Reader::new(bytes.strip_prefix(&[kind])?);
    Some((reader.varint("header").ok()?, reader.rest()))
}

/// Returns the epoch, the era and the inner command.
fn open_routed(command: &[u8]) -> Option<(u64, u64, &[u8])> {
    if let Some((epoch, inner)) = open(RecordKind::Routed as u8, command) {
        return Some((epoch, 0, inner));
    }
    let (epoch, rest) = open(RecordKind::RoutedInEra as u8, command)?;
    let mut reader = Reader::new(rest);
    Some((epoch, reader.varint("era").ok()?, reader.rest()))
}

fn open_end(kind: RecordKind, command: &[u8]) -> Option<EraEnd> {
    let (era, rest) = open(kind as u8, command)?;
    Some(EraEnd { era, at_ms: Reader::new(rest).signed("end of an era").ok()? })
}
