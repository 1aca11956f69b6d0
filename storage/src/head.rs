//! The head: the newest samples of one tenant in one partition.
//!
//! - `append` validates and stores samples, `deltas` adds deltas up, and `delta_ids` recognizes their retries.
//!   `delta_copies` recognizes those that the other server of an HA pair has sent.
//! - `histograms` and `start_timestamps` handle native histograms and start timestamps.
//! - `expiry` seals, drops and deletes.
//! - `ended` finds the series that have ended, and `release` removes them before their blocks are sealed.
//! - `late` finds the samples that belong in a late head.
//! - `memory` counts what the series cost.
//! - [`selection`] reads, and `added` lets it leave out the scrapes that are newer than a query.
//! - `checkpoint` serializes and restores a head.
//!
//! A series may have no sample yet, because a scrape creates its series before it stores their samples.
//!
//! Chunk files and series references belong to the partition, because its tenants share them.
//!
//! Invariant: a head changes only by applying commands, as a function of its state and the command, so all replicas
//! stay equal. Chunk boundaries and the arrival times of samples are exempt: they may differ between replicas, but the
//! results of commands and reads may not.

mod added;
mod append;
pub(crate) mod cardinality;
pub(crate) mod checkpoint;
mod delta_copies;
mod delta_ids;
mod deltas;
mod ended;
pub mod exemplars;
mod expiry;
mod histograms;
mod late;
mod lookup;
mod memory;
mod out_of_order;
mod overwrite;
pub(crate) mod refs;
mod release;
mod relocation;
pub mod sealing;
pub mod selection;
mod start_timestamps;
mod watermark;

use std::collections::{BTreeSet, HashMap};

use pharos_model::{Periods, TenantId, TimestampMs};

use crate::chunk::arena::ChunkArena;
use crate::chunk::chunk_file::{ChunkHeader, ChunkKind, ChunkPtr};
use crate::chunk::codec::{CHUNK_BYTES_MAX, OpenChunk};
use crate::chunk::files::ChunkFiles;
use crate::chunk::histogram::OpenHistogramChunk;
use crate::index::{Index, Slot};
use crate::record::SeriesRef;

pub use ended::EndedCounts;
pub use exemplars::SeriesExemplars;
pub use sealing::{HeadExtent, SealRule, closed_blocks};
pub use selection::HeadSelection;
pub(crate) use selection::Loss;

pub(crate) use added::AddedSamples;
pub(crate) use append::AppendCounts;
pub(crate) use late::LateSamples;

use added::AddedRun;
use delta_ids::DeltaIds;
use ended::{Activity, EndedSeries};
use exemplars::ExemplarRing;
use histograms::OutOfOrderHistograms;
use out_of_order::OutOfOrderBuffer;
use refs::SeriesRefTable;
use release::Releases;
use start_timestamps::HeadStartTimestamps;
use watermark::Watermark;

/// Width of a cell of [`Head::occupied`] in milliseconds, equal to the default block width.
const CELL_MS: i64 = 7_200_000;

/// The state that the heads of a partition share, borrowed by a head while it is modified.
#[derive(Debug)]
pub(crate) struct Shared<'a> {
    pub(crate) refs: &'a mut SeriesRefTable,
    pub(crate) files: &'a mut ChunkFiles,
}

/// The per-series state of a head, apart from the labels.
#[derive(Clone, Copy, Debug)]
struct Series {
    chunk: OpenChunk,
    /// The most recently cut full chunk.
    last_chunk: ChunkPtr,
    series: SeriesRef,
    activity: Activity,
}

/// The head of one tenant.
#[derive(Debug)]
pub(crate) struct Head {
    tenant: TenantId,
    /// The index of this head in the partition.
    head_number: u32,
    index: Index,
    /// Indexed by slot. Entries of removed series remain as unused leftovers.
    series: Vec<Series>,
    pool: ChunkArena,
    /// Out-of-order samples that are not yet in a chunk.
    out_of_order: HashMap<Slot, OutOfOrderBuffer>,
    /// The open chunks of series whose newest sample is a histogram.
    histograms: HashMap<Slot, Box<OpenHistogramChunk>>,
    out_of_order_histograms: HashMap<Slot, OutOfOrderHistograms>,
    start_timestamps: HeadStartTimestamps,
    delta_ids: DeltaIds,
    /// The deleted time ranges of each series, disjoint and ascending.
    tombstones: HashMap<SeriesRef, Periods>,
    exemplars: ExemplarRing,
    ended: EndedSeries,
    releases: Releases,
    /// A lower bound on the timestamps of all samples.
    min_ts: Option<TimestampMs>,
    /// The time cells that contain samples. They let `min_ts` skip a gap when the samples before the gap are dropped.
    occupied: BTreeSet<i64>,
    /// The cell that was last inserted into `occupied`.
    last_cell: Option<i64>,
    /// The newest timestamp ever accepted. It is retained when its series is dropped.
    max_ts: Option<TimestampMs>,
    sealed_until_ms: TimestampMs,
    dropped_until_ms: TimestampMs,
    open_chunks: usize,
    /// Transient state for the record being applied. It is not part of the replicated state.
    watermark: Watermark,
    /// Transient state for the scrape being applied, if a query must not see it.
    added: Option<Vec<AddedRun>>,
}

impl Head {
    pub(crate) fn new(tenant: TenantId, head_number: u32, options: HeadOptions) -> Self {
        Self {
            tenant,
            head_number,
            index: Index::new(options.hash_seed),
            series: Vec::new(),
            pool: ChunkArena::default(),
            out_of_order: HashMap::new(),
            histograms: HashMap::new(),
            out_of_order_histograms: HashMap::new(),
            start_timestamps: HeadStartTimestamps::default(),
            delta_ids: DeltaIds::default(),
            tombstones: HashMap::new(),
            exemplars: ExemplarRing::new(options.exemplars_max),
            ended: EndedSeries::default(),
            releases: Releases::default(),
            min_ts: None,
            occupied: BTreeSet::new(),
            last_cell: None,
            max_ts: None,
            sealed_until_ms: TimestampMs::MIN,
            dropped_until_ms: TimestampMs::MIN,
            open_chunks: 0,
            watermark: Watermark::default(),
            added: None,
        }
    }

    pub(crate) fn tenant(&self) -> &TenantId {
        &self.tenant
    }

    pub(crate) fn head_number(&self) -> u32 {
        self.head_number
    }

    pub(crate) fn index(&self) -> &Index {
        &self.index
    }

    pub(crate) fn exemplars(&self) -> &ExemplarRing {
        &self.exemplars
    }

    pub(crate) fn dropped_until_ms(&self) -> TimestampMs {
        self.dropped_until_ms
    }

    pub(crate) fn extent(&self, files: &ChunkFiles) -> HeadExtent {
        // The chunks of series that a deletion removed stay in the chunk files until their blocks are dropped.
        let has_data = self.index.len() > 0 || self.max_ts >= Some(self.dropped_until_ms);
        HeadExtent {
            min_ts: self.min_ts.filter(|_| has_data),
            max_ts: self.max_ts,
            sealed_until_ms: self.sealed_until_ms,
            dropped_until_ms: self.dropped_until_ms,
            series: self.index.len(),
            chunks: files.chunks_of(self.head_number) + self.open_chunks,
        }
    }

    /// Compacts the in-memory index without changing its contents.
    pub(crate) fn optimize(&mut self) {
        self.index.optimize();
    }

    /// Cuts the open chunk of a series and moves it to the chunk files.
    fn cut(&mut self, slot: Slot, files: &mut ChunkFiles) {
        let series = &mut self.series[slot.0 as usize];
        let mut stream = Vec::with_capacity(CHUNK_BYTES_MAX);
        series.chunk.copy_to(&self.pool, &mut stream);
        let header = ChunkHeader {
            series: series.series,
            prev: series.last_chunk,
            max_ts: series.chunk.newest_ts(),
            count: series.chunk.count(),
            out_of_order: false,
            kind: ChunkKind::Float,
        };
        let start_timestamps = self.start_timestamps.cut(slot, header.count);
        series.last_chunk = files.append(self.head_number, &header, &stream, &start_timestamps);
        series.chunk.clear(&mut self.pool);
        self.open_chunks -= 1;
    }
}

/// The options for creating a head.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HeadOptions {
    pub(crate) hash_seed: u64,
    pub(crate) exemplars_max: usize,
}
