//! A command that looks up the labels of series by their references. It changes nothing, and passes through the Raft
//! log so that the references are resolved in the generation that issued them. See `docs/format/eras.md`.

use bytes::Bytes;
use pharos_model::binary::{Malformed, Reader, put_prefixed, put_varint};
use pharos_model::{LabelSet, RecordKind, TenantId};
use pharos_storage::partition::Partition;
use pharos_storage::record::SeriesRef;

/// Maximum number of series in one command, which bounds its response.
pub const SERIES_MAX: usize = 256;

pub fn command(tenant: &TenantId, series: impl Iterator<Item = SeriesRef>) -> Bytes {
    let mut out = vec![RecordKind::SeriesLabels as u8];
    put_prefixed(&mut out, tenant.as_str().as_bytes());
    series.for_each(|series| put_varint(&mut out, series.0.into()));
    out.into()
}

/// Returns the labels of each series, which are empty for one that the head no longer has.
pub(super) fn apply(command: &[u8], store: &Partition) -> Bytes {
    let mut out = Vec::new();
    if let Ok((tenant, series)) = decode(command) {
        for labels in store.labels_of(&tenant, &series) {
            put_prefixed(&mut out, labels.as_ref().map_or(&[], LabelSet::as_bytes));
        }
    }
    out.into()
}

pub fn decode_response(response: &[u8]) -> Result<Vec<LabelSet>, Malformed> {
    let mut reader = Reader::new(response);
    let mut all = Vec::new();
    while !reader.is_empty() {
        all.push(LabelSet::from_canonical(reader.prefixed("labels")?).map_err(|_| Malformed("labels"))?);
    }
    Ok(all)
}

fn decode(command: &[u8]) -> Result<(TenantId, Vec<SeriesRef>), Malformed> {
    let mut reader = Reader::new(&command[1..]);
    let mut series = Vec::new();
    let tenant = TenantId::new(reader.prefixed_str("tenant id")?).map_err(|_| Malformed("tenant id"))?;
    while !reader.is_empty() && series.len() < SERIES_MAX {
        series.push(SeriesRef(reader.varint32("series")?));
    }
    Ok((tenant, series))
}
