//! Reads the rows of a SQL table from the partitions of one node, as samples or as partial aggregates.
//!
//! The result is a stream of [`Chunk`]s, which is the same on a worker and on the coordinator. Turning them into
//! columns is left to [`crate::sql`].

mod chunk;
mod summary;

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::execution::memory_pool::MemoryReservation;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use pharos_model::labels::iter_encoded;
use pharos_model::sample::is_stale;
use pharos_model::{Matcher, TimeRange};
use pharos_promql::Span;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

pub(crate) use self::chunk::{Chunk, ChunkWriter, Row};
use self::summary::Summaries;
pub(crate) use self::summary::{Buckets, Summary, one_nan, order_key, value_of_key};
use crate::error::{QueryError, fail};
use crate::exec::QueryContext;
use crate::source::{Projection, ReadUnit, SampleColumns, SelectRequest, Selection, SeriesSamples};
use crate::warning::Warning;
use crate::wire::wire_struct;

pub(crate) type ChunkStream = BoxStream<'static, Result<Chunk>>;

/// What to read of one table.
#[derive(Clone, Debug)]
pub(crate) struct TableScan {
    pub matchers: Vec<Matcher>,
    pub range: TimeRange,
    /// The labels that the query uses. All others are dropped.
    pub labels: Vec<String>,
    /// If set, the samples with equal labels in one bucket are returned as summaries.
    pub buckets: Option<Buckets>,
}

wire_struct!(TableScan { matchers, range, labels, buckets });

/// Runs `work` on its own task, one chunk ahead of the consumer. Dropping the stream aborts the task.
pub(crate) fn produce<W>(threads: &Handle, work: impl FnOnce(ChunkWriter) -> W) -> ChunkStream
where
    W: Future<Output = Result<()>> + Send + 'static,
{
    let (sender, receiver) = mpsc::channel(1);
    let mut task = JoinSet::new();
    task.spawn_on(work(ChunkWriter::new(sender)), threads);
    let chunks = stream::try_unfold((receiver, task), |(mut receiver, mut task)| async move {
        if let Some(chunk) = receiver.recv().await {
            return Ok(Some((chunk, (receiver, task))));
        }
        // A closed channel is the end of the rows only if the task has succeeded.
        match task.join_next().await.expect("one task was started") {
            Ok(done) => done.map(|()| None),
            Err(error) => Err(fail(QueryError::Internal(error.to_string()))),
        }
    });
    chunks.boxed()
}

impl TableScan {
    /// Reads local partitions.
    pub(crate) async fn read(
        &self,
        query: &Arc<QueryContext>,
        mut units: &[ReadUnit],
        memory: &MemoryReservation,
        out: &mut ChunkWriter,
    ) -> Result<()> {
        let request = SelectRequest {
            tenant: query.tenant.clone(),
            matchers: self.matchers.clone(),
            range: self.range,
            newest_only: false,
            totals_only: true,
            start_timestamps: false,
            downsampling: None,
        };
        let summaries = self.buckets.map(|buckets| Summaries::new(buckets, memory.new_empty()));
        let mut reader = Reader { scan: self, query, summaries, out };

        while !units.is_empty() {
            let selections = query.source.select(units, &request, Projection::ALL).await.map_err(fail)?;
            units = &units[selections.len()..];
            let waiting = memory.new_empty();
            waiting.try_grow(selections.iter().map(|selection| selection.memory_bytes()).sum())?;
            for selection in selections {
                let own = waiting.split(selection.memory_bytes().min(waiting.size()));
                reader.read_selection(selection, own).await?;
            }
        }

        reader.write_summaries().await?;
        reader.out.flush().await
    }

    fn project(&self, labels: &[u8], out: &mut Vec<u8>) {
        out.clear();
        for label in iter_encoded(labels) {
            if self.labels.iter().any(|name| name.as_bytes() == label.name) {
                out.extend_from_slice(label.encoded);
            }
        }
    }
}

struct Reader<'a> {
    scan: &'a TableScan,
    query: &'a QueryContext,
    summaries: Option<Summaries>,
    out: &'a mut ChunkWriter,
}

impl Reader<'_> {
    async fn read_selection(&mut self, mut selection: Box<dyn Selection>, memory: MemoryReservation) -> Result<()> {
        self.query.count_selection(&*selection)?;
        warn_of_gaps(&*selection, self.query);

        let mut decoded = SampleColumns::default();
        let mut labels = Vec::new();
        loop {
            self.query.checkpoint().await?;
            let fetched_before = selection.fetched_bytes();
            let Some(batch) = selection.next_batch().await.map_err(fail)? else { return Ok(()) };
            self.query.count_fetched(selection.fetched_bytes() - fetched_before, &self.scan.matchers)?;
            memory.try_resize(selection.memory_bytes() + batch.memory_bytes())?;

            for i in 0..batch.len() {
                self.scan.project(batch.label_bytes(i), &mut labels);
                let samples = batch.samples(i, &mut decoded).map_err(fail)?;
                let weight = samples.weight();
                self.query.reserve_samples(weight)?;
                self.query.count_read(weight);
                self.add_series(&labels, &samples).await?;
                self.query.release_samples(weight);
            }
        }
    }

    async fn add_series(&mut self, labels: &[u8], samples: &SeriesSamples<'_>) -> Result<()> {
        let Some(summaries) = &mut self.summaries else {
            return self.out.write_samples(labels, rows_of(samples)).await;
        };
        summaries.add(labels, samples)?;
        if summaries.is_full() { self.write_summaries().await } else { Ok(()) }
    }

    async fn write_summaries(&mut self) -> Result<()> {
        for (labels, summaries) in self.summaries.as_mut().map(Summaries::take).unwrap_or_default() {
            self.out.write_summaries(&labels, summaries).await?;
        }
        Ok(())
    }
}

/// Returns the rows of a series. A staleness marker is not a row, and a native histogram has no value.
fn rows_of<'a>(samples: &'a SeriesSamples<'a>) -> impl Iterator<Item = Row> + Send + 'a {
    let floats = &samples.floats;
    let histograms = &samples.histograms;
    let float = move |at: usize| (!is_stale(floats.values[at])).then(|| (floats.ts[at], Some(floats.values[at])));
    let histogram = move |at: usize| (!histograms.is_stale(at)).then(|| (histograms.ts[at], None));
    (0..floats.ts.len()).filter_map(float).chain((0..histograms.ts.len()).filter_map(histogram))
}

fn warn_of_gaps(selection: &dyn Selection, query: &QueryContext) {
    for lost in selection.lost() {
        query.annotations.warn(Warning::lost_file(lost), Span::default());
    }
    if selection.resolution().is_past_raw {
        query.annotations.warn(Warning::expired_in_table(), Span::default());
    }
}
