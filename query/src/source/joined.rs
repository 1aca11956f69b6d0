//! Several selections as one, such as those of several tenants in one partition.

use std::collections::VecDeque;

use async_trait::async_trait;
use pharos_model::scope::with_tenant;
use pharos_model::{LabelSet, TenantId};

use crate::source::{
    Condensing, DownsampledSpan, Estimate, LostSamples, Omissions, ReadError, ResolutionRead, SampleColumns, Selection,
    SeriesBatch, SeriesSamples,
};

#[derive(Debug, Default)]
pub(super) struct JoinedSelections {
    /// The selections that have not been read to their end, each with the tenant that its series are to name.
    unread: VecDeque<(Option<TenantId>, Box<dyn Selection>)>,
    series_count: usize,
    resolution: ResolutionRead,
    lost: Vec<LostSamples>,
    /// The bytes that the finished selections have read from the object store.
    finished_bytes: u64,
}

#[derive(Debug)]
struct TenantBatch {
    stored: Box<dyn SeriesBatch>,
    labels: Vec<LabelSet>,
}

impl JoinedSelections {
    pub(super) fn new(parts: Vec<(Option<TenantId>, Box<dyn Selection>)>) -> Self {
        let mut all = Self::default();
        for (_, part) in &parts {
            all.series_count += part.series_count();
            all.resolution = all.resolution.and(part.resolution());
            all.lost.extend_from_slice(part.lost());
        }
        Self { unread: parts.into(), ..all }
    }
}

#[async_trait]
impl Selection for JoinedSelections {
    fn series_count(&self) -> usize {
        self.series_count
    }

    fn estimate(&self) -> Estimate {
        self.unread.iter().map(|(_, part)| part.estimate()).fold(Estimate::default(), |sum, more| Estimate {
            series: sum.series + more.series,
            samples: sum.samples + more.samples,
            bytes: sum.bytes + more.bytes,
        })
    }

    fn memory_bytes(&self) -> usize {
        self.unread.iter().map(|(_, part)| part.memory_bytes()).sum()
    }

    fn resolution(&self) -> ResolutionRead {
        self.resolution
    }

    fn lost(&self) -> &[LostSamples] {
        &self.lost
    }

    fn fetched_bytes(&self) -> u64 {
        self.finished_bytes + self.unread.iter().map(|(_, part)| part.fetched_bytes()).sum::<u64>()
    }

    fn condense(&mut self, condensing: Condensing) {
        self.unread.iter_mut().for_each(|(_, part)| part.condense(condensing));
    }

    async fn next_batch(&mut self) -> Result<Option<Box<dyn SeriesBatch>>, ReadError> {
        while let Some((tenant, part)) = self.unread.front_mut() {
            if let Some(stored) = part.next_batch().await? {
                let Some(tenant) = tenant else { return Ok(Some(stored)) };
                let labels = (0..stored.len()).map(|i| with_tenant(stored.label_bytes(i), tenant)).collect();
                return Ok(Some(Box::new(TenantBatch { stored, labels }) as Box<dyn SeriesBatch>));
            }
            self.finished_bytes += part.fetched_bytes();
            self.unread.pop_front();
        }
        Ok(None)
    }
}

impl SeriesBatch for TenantBatch {
    fn len(&self) -> usize {
        self.labels.len()
    }

    fn label_bytes(&self, i: usize) -> &[u8] {
        self.labels[i].as_bytes()
    }

    fn memory_bytes(&self) -> usize {
        let of_labels = self.labels.iter().map(|labels| 2 * size_of::<LabelSet>() + labels.as_bytes().len());
        self.stored.memory_bytes() + of_labels.sum::<usize>()
    }

    fn samples<'a>(&'a self, i: usize, scratch: &'a mut SampleColumns) -> Result<SeriesSamples<'a>, ReadError> {
        self.stored.samples(i, scratch)
    }

    fn is_short(&self, i: usize, samples_max: usize) -> bool {
        self.stored.is_short(i, samples_max)
    }

    fn omissions(&self, i: usize) -> Omissions {
        self.stored.omissions(i)
    }

    fn downsampled(&self, i: usize) -> &[DownsampledSpan] {
        self.stored.downsampled(i)
    }
}
