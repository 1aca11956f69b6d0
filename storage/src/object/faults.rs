//! Fault injection for tests: stores that fail from a chosen operation onwards, as if the process were killed there, or
//! that reject chosen operations.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore, PutMode,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, Result, UploadPart,
};
use parking_lot::Mutex;
use pharos_model::{PartitionId, TenantId};
use tokio::sync::Notify;

use crate::manifest::{ManifestPointer, PointerError, PointerStore, SwapOutcome};
use crate::seal::{HeadLog, HeadLogError};

/// The fault schedule, shared by all components that fail together.
#[derive(Clone, Debug, Default)]
pub(crate) struct Faults(Arc<Mutex<Countdown>>);

#[derive(Debug, Default)]
struct Countdown {
    /// Number of operations that still succeed, or `None` if no fault is scheduled.
    left: Option<usize>,
    /// Whether the first failing operation still takes effect.
    takes_effect: bool,
    pause: Option<(&'static str, Arc<Pause>)>,
    /// Number of operations, including reads, before one is paused.
    pause_after: Option<(usize, Arc<Pause>)>,
    /// Whether the store is full, so that objects can be deleted but not written.
    full: bool,
    /// Whether the conditions of writes are ignored.
    unconditional: bool,
    /// Operations that fail on keys containing the given substring, until the faults are cleared.
    broken: Vec<(Operation, &'static str)>,
}

/// An operation that can be rejected for individual objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Get,
    List,
    Write,
    Delete,
}

/// An operation that is paused until the test resumes it.
#[derive(Debug, Default)]
pub(crate) struct Pause {
    reached: Notify,
    ended: Notify,
}

impl Pause {
    /// Waits until the operation has reached the pause.
    pub(crate) async fn reached(&self) {
        self.reached.notified().await;
    }

    pub(crate) fn end(&self) {
        self.ended.notify_one();
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Works,
    WorksUnseen,
    Fails,
}

impl Faults {
    /// Lets `working` operations succeed and fails the next one, with or without effect. All later operations fail
    /// without effect.
    pub(crate) fn fail_after(&self, working: usize, takes_effect: bool) {
        *self.0.lock() = Countdown { left: Some(working), takes_effect, ..Countdown::default() };
    }

    /// Pauses the next write of an object whose key contains `key_part`.
    pub(crate) fn pause_at(&self, key_part: &'static str) -> Arc<Pause> {
        let pause = Arc::new(Pause::default());
        self.0.lock().pause = Some((key_part, Arc::clone(&pause)));
        pause
    }

    /// Lets `working` operations pass and pauses the next one, of any kind.
    pub(crate) fn pause_after(&self, working: usize) -> Arc<Pause> {
        let pause = Arc::new(Pause::default());
        self.0.lock().pause_after = Some((working, Arc::clone(&pause)));
        pause
    }

    /// Makes `operation` fail on all objects whose key contains `key_part`.
    pub(crate) fn reject(&self, operation: Operation, key_part: &'static str) {
        self.0.lock().broken.push((operation, key_part));
    }

    fn check(&self, operation: Operation, key: &str) -> Result<()> {
        let countdown = self.0.lock();
        let is_broken = countdown.broken.iter().any(|(of, part)| *of == operation && key.contains(part));
        if is_broken { Err(injected()) } else { Ok(()) }
    }

    /// Runs before every operation and pauses it if scheduled.
    async fn step(&self) {
        let pause = {
            let mut countdown = self.0.lock();
            match &mut countdown.pause_after {
                Some((0, _)) => countdown.pause_after.take().map(|(_, pause)| pause),
                Some((left, _)) => {
                    *left -= 1;
                    None
                }
                None => None,
            }
        };
        if let Some(pause) = pause {
            pause.reached.notify_one();
            pause.ended.notified().await;
        }
    }

    /// Makes the store behave as if it were full.
    pub(crate) fn reject_writes(&self) {
        self.0.lock().full = true;
    }

    /// Makes the store ignore the conditions of writes.
    pub(crate) fn ignore_conditions(&self) {
        self.0.lock().unconditional = true;
    }

    async fn paused(&self, key: &str) {
        let pause = self.0.lock().pause.take_if(|(key_part, _)| key.contains(*key_part));
        if let Some((_, pause)) = pause {
            pause.reached.notify_one();
            pause.ended.notified().await;
        }
    }

    pub(crate) fn clear(&self) {
        *self.0.lock() = Countdown::default();
    }

    fn next(&self) -> Verdict {
        let mut countdown = self.0.lock();
        match countdown.left {
            None => Verdict::Works,
            Some(0) if countdown.takes_effect => {
                countdown.takes_effect = false;
                Verdict::WorksUnseen
            }
            Some(0) => Verdict::Fails,
            Some(left) => {
                countdown.left = Some(left - 1);
                Verdict::Works
            }
        }
    }
}

/// A multipart upload that fails to complete if writes to its key are rejected.
#[derive(Debug)]
struct FaultyUpload {
    inner: Box<dyn MultipartUpload>,
    key: String,
    faults: Faults,
}

#[async_trait]
impl MultipartUpload for FaultyUpload {
    fn put_part(&mut self, data: PutPayload) -> UploadPart {
        self.inner.put_part(data)
    }

    async fn complete(&mut self) -> Result<PutResult> {
        self.faults.check(Operation::Write, &self.key)?;
        self.inner.complete().await
    }

    async fn abort(&mut self) -> Result<()> {
        self.inner.abort().await
    }
}

/// An object store with injected write faults. Reads pass through, so that a test can inspect the remaining state.
#[derive(Debug)]
pub(crate) struct FaultyStore {
    pub inner: Arc<dyn ObjectStore>,
    pub faults: Faults,
}

fn injected() -> object_store::Error {
    object_store::Error::Generic { store: "faulty", source: "injected".into() }
}

impl fmt::Display for FaultyStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Faulty({})", self.inner)
    }
}

#[async_trait]
impl ObjectStore for FaultyStore {
    async fn put_opts(&self, location: &Path, payload: PutPayload, mut opts: PutOptions) -> Result<PutResult> {
        self.faults.step().await;
        self.faults.paused(location.as_ref()).await;
        self.faults.check(Operation::Write, location.as_ref())?;
        let verdict = self.faults.next();
        if verdict == Verdict::Fails || self.faults.0.lock().full {
            return Err(injected());
        }
        if self.faults.0.lock().unconditional {
            opts.mode = PutMode::Overwrite;
        }
        let done = self.inner.put_opts(location, payload, opts).await?;
        if verdict == Verdict::WorksUnseen { Err(injected()) } else { Ok(done) }
    }

    async fn put_multipart_opts(&self, location: &Path, opts: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        let inner = self.inner.put_multipart_opts(location, opts).await?;
        Ok(Box::new(FaultyUpload { inner, key: location.to_string(), faults: self.faults.clone() }))
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        self.faults.step().await;
        self.faults.check(Operation::Get, location.as_ref())?;
        self.inner.get_opts(location, options).await
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let faults = self.faults.clone();
        let inner = Arc::clone(&self.inner);
        let checked = locations.and_then(move |location| {
            let faults = faults.clone();
            async move {
                faults.step().await;
                faults.check(Operation::Delete, location.as_ref())?;
                if faults.next() == Verdict::Fails { Err(injected()) } else { Ok(location) }
            }
        });
        inner.delete_stream(checked.boxed())
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        if let Err(error) = self.faults.check(Operation::List, prefix.map_or("", Path::as_ref)) {
            return futures::stream::once(async { Err(error) }).boxed();
        }
        self.inner.list(prefix)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.inner.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.inner.copy_opts(from, to, options).await
    }
}

/// A pointer store with injected faults in its swaps.
#[derive(Debug)]
pub(crate) struct FaultyPointers {
    pub inner: Arc<dyn PointerStore>,
    pub faults: Faults,
}

#[async_trait]
impl PointerStore for FaultyPointers {
    async fn get(
        &self,
        tenant: &TenantId,
        partitions: &[PartitionId],
    ) -> std::result::Result<Vec<Option<ManifestPointer>>, PointerError> {
        self.faults.step().await;
        self.inner.get(tenant, partitions).await
    }

    async fn versions(&self, partition: PartitionId) -> std::result::Result<Vec<(TenantId, u64)>, PointerError> {
        self.inner.versions(partition).await
    }

    async fn compare_and_swap(
        &self,
        tenant: &TenantId,
        partition: PartitionId,
        expected: u64,
        next: ManifestPointer,
    ) -> std::result::Result<SwapOutcome, PointerError> {
        let injected = || PointerError("injected".to_owned());
        self.faults.step().await;
        let verdict = self.faults.next();
        if verdict == Verdict::Fails {
            return Err(injected());
        }
        let done = self.inner.compare_and_swap(tenant, partition, expected, next).await?;
        if verdict == Verdict::WorksUnseen { Err(injected()) } else { Ok(done) }
    }

    fn records_removals(&self) -> bool {
        self.inner.records_removals()
    }
}

/// A Raft log with injected faults.
#[derive(Debug)]
pub(crate) struct FaultyLog {
    pub inner: Arc<dyn HeadLog>,
    pub faults: Faults,
}

#[async_trait]
impl HeadLog for FaultyLog {
    async fn propose(&self, partition: PartitionId, command: Bytes) -> std::result::Result<(), HeadLogError> {
        self.faults.step().await;
        let verdict = self.faults.next();
        if verdict == Verdict::Fails {
            return Err(HeadLogError("injected".to_owned()));
        }
        self.inner.propose(partition, command).await?;
        if verdict == Verdict::WorksUnseen { Err(HeadLogError("injected".to_owned())) } else { Ok(()) }
    }
}
