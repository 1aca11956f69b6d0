//! A source that blocks its thread, without awaiting, for as long as a test wants.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;

use async_trait::async_trait;
use parking_lot::Mutex;
use pharos_model::PartitionId;

use crate::source::{
    ChangesSince, Estimate, Projection, ReadError, ReadUnit, Revision, SampleColumns, SelectRequest, Selection,
    SeriesBatch, SeriesSamples, SeriesSource, TrackedRange,
};

/// Number of series in the only batch of the only partition.
pub(crate) const SERIES: usize = 100;

/// A source in which reading the first series blocks the thread until the gate is opened.
#[derive(Debug)]
pub(crate) struct GatedSource {
    batch: Mutex<Option<GatedBatch>>,
}

/// The test's handle on a [`GatedSource`].
#[derive(Debug)]
pub(crate) struct Gate {
    started: mpsc::Receiver<()>,
    open: mpsc::Sender<()>,
    ended: mpsc::Receiver<usize>,
}

impl Gate {
    /// Waits until the first series is being read.
    pub(crate) fn wait(&self) {
        self.started.recv().expect("the source is read");
    }

    /// Opens the gate and waits until the batch is dropped. Returns the number of its series that were read.
    pub(crate) fn open(self) -> usize {
        self.open.send(()).expect("the source waits");
        self.ended.recv().expect("the batch says so when it is dropped")
    }
}

pub(crate) fn gated() -> (GatedSource, Gate) {
    let (begins, started) = mpsc::channel();
    let (open, opened) = mpsc::channel();
    let (ends, ended) = mpsc::channel();
    let batch = GatedBatch { read: AtomicUsize::new(0), begins: Mutex::new(begins), opened: Mutex::new(opened), ends };
    (GatedSource { batch: Mutex::new(Some(batch)) }, Gate { started, open, ended })
}

#[async_trait]
impl SeriesSource for GatedSource {
    fn partitions(&self) -> usize {
        1
    }

    fn partition_of(&self, _era: usize, _request: &SelectRequest) -> Option<PartitionId> {
        None
    }

    async fn select(
        &self,
        units: &[ReadUnit],
        _request: &SelectRequest,
        _: Projection,
    ) -> Result<Vec<Box<dyn Selection>>, ReadError> {
        let selection = |_: &ReadUnit| Box::new(GatedSelection(self.batch.lock().take())) as Box<dyn Selection>;
        Ok(units.iter().map(selection).collect())
    }

    async fn track_changes(
        &self,
        _relying: &TrackedRange,
        _since: Option<&Revision>,
    ) -> Result<ChangesSince, ReadError> {
        Ok(ChangesSince { revision: Revision::Whole(0), changed: Vec::new() })
    }
}

#[derive(Debug)]
struct GatedSelection(Option<GatedBatch>);

#[async_trait]
impl Selection for GatedSelection {
    fn series_count(&self) -> usize {
        SERIES
    }

    fn estimate(&self) -> Estimate {
        Estimate::default()
    }

    fn memory_bytes(&self) -> usize {
        0
    }

    async fn next_batch(&mut self) -> Result<Option<Box<dyn SeriesBatch>>, ReadError> {
        Ok(self.0.take().map(|batch| Box::new(batch) as Box<dyn SeriesBatch>))
    }
}

#[derive(Debug)]
struct GatedBatch {
    read: AtomicUsize,
    begins: Mutex<mpsc::Sender<()>>,
    opened: Mutex<mpsc::Receiver<()>>,
    ends: mpsc::Sender<usize>,
}

impl SeriesBatch for GatedBatch {
    fn len(&self) -> usize {
        SERIES
    }

    fn label_bytes(&self, _i: usize) -> &[u8] {
        &[]
    }

    fn memory_bytes(&self) -> usize {
        0
    }

    fn samples<'a>(&'a self, _i: usize, scratch: &'a mut SampleColumns) -> Result<SeriesSamples<'a>, ReadError> {
        if self.read.fetch_add(1, Ordering::SeqCst) == 0 {
            // Ignore errors, because a failed test has dropped its ends of both channels.
            let _ = self.begins.lock().send(());
            let _ = self.opened.lock().recv();
        }
        scratch.clear();
        Ok(SeriesSamples::from(&*scratch))
    }
}

impl Drop for GatedBatch {
    fn drop(&mut self) {
        let _ = self.ends.send(self.read.load(Ordering::SeqCst));
    }
}
