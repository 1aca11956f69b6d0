//! Applies the records of one scrape in one step. See `docs/adr/0061-whole-scrapes.md`.

use pharos_model::{TenantId, TimestampMs};

use super::state::State;
use super::{BehindWatermark, Partition, ScrapePin};
use crate::record::{AppendRecord, AppendResponse, Command, encode_malformed_response};

/// The result of [`Partition::apply_scrape`].
#[derive(Debug, Default)]
pub struct AppliedScrape {
    /// The encoded response to each record.
    pub responses: Vec<Vec<u8>>,
    pub behind: Vec<BehindWatermark>,
}

impl Partition {
    /// Applies append records of one tenant like [`Self::apply_above`], but no reader sees a state between them.
    ///
    /// The first `sample_records` have the samples, and the others have staleness markers. If a sample has an unknown
    /// series reference, nothing is applied, and the responses only list the unknown references.
    pub fn apply_scrape(
        &self,
        encoded: &[impl AsRef<[u8]>],
        sample_records: usize,
        watermark: impl Fn(&TenantId) -> TimestampMs,
    ) -> AppliedScrape {
        let Some(records) = self.decode_scrape(encoded) else {
            return AppliedScrape { responses: vec![encode_malformed_response(); encoded.len()], behind: Vec::new() };
        };
        let Some(tenant) = records.first().map(|record| record.tenant.clone()) else { return AppliedScrape::default() };

        let mut state = self.state.write();
        let mut unknown: Vec<_> = records.iter().take(sample_records).map(|it| state.unknown_refs(it)).collect();
        if unknown.iter().any(|positions| !positions.is_empty()) {
            self.metrics.counters().stale_references.inc_by(unknown.iter().map(Vec::len).sum::<usize>() as u64);
            unknown.resize(records.len(), Vec::new());
            let respond = |unknown_refs| AppendResponse { unknown_refs, ..AppendResponse::default() }.encode();
            return AppliedScrape { responses: unknown.into_iter().map(respond).collect(), behind: Vec::new() };
        }

        if self.recent_scrapes.is_pinned()
            && let Some((head, _)) = state.head_mut(&tenant)
        {
            head.record_added();
        }
        let mut applied = AppliedScrape::default();
        for (record, encoded) in records.into_iter().zip(encoded) {
            let (response, behind) =
                self.apply_locked(&mut state, Command::Append(record), encoded.as_ref(), &watermark);
            applied.responses.push(response);
            applied.behind.extend(behind);
        }
        if let Some((head, _)) = state.head_mut(&tenant) {
            self.recent_scrapes.push(head.take_added(), &self.metrics.counters().revealed_scrapes);
        }
        applied
    }

    /// Returns a pin with which selections leave out the scrapes that are applied from now on.
    pub(crate) fn pin_scrapes(&self) -> ScrapePin {
        self.recent_scrapes.pin()
    }

    fn decode_scrape(&self, encoded: &[impl AsRef<[u8]>]) -> Option<Vec<AppendRecord>> {
        let decode = |encoded: &[u8]| match self.decode(encoded)? {
            Command::Append(record) => Some(record),
            _ => None,
        };
        let records: Vec<_> = encoded.iter().map(|encoded| decode(encoded.as_ref())).collect::<Option<_>>()?;
        records.iter().all(|record| record.tenant == records[0].tenant).then_some(records)
    }
}

impl State {
    /// Returns the positions of the known samples whose series the tenant's head does not have.
    fn unknown_refs(&self, record: &AppendRecord) -> Vec<u32> {
        let head = self.head(&record.tenant).map(|head| head.head_number());
        let is_unknown = |series| head.and_then(|head| self.refs.resolve(head, series)).is_none();
        (0..).zip(&record.known_refs).filter(|(_, series)| is_unknown(**series)).map(|(at, _)| at).collect()
    }
}
