//! Reads request bodies into memory. Each body has a size limit and a timeout, and all bodies share one memory budget.
//! What a body expands to when it is decompressed and decoded is charged to the same budget.

mod budget;

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bytes::{Bytes, BytesMut};
use http::StatusCode;
use http_body::Body as _;
use http_body_util::BodyExt;
use pharos_ingest::receive::{NeedsTooMuchMemory, RequestMemory, WriteError};
use pharos_model::metrics;
use pharos_replica::off_thread;
use prometheus::Registry;
use tokio::sync::Semaphore;

pub(crate) use budget::BodyMemory;
use budget::{Budget, Share};

/// How long a client should wait before it retries, if the budget is exhausted or its request was too slow.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The number of bodies that [`BodyReader::decode`] works on at once. It bounds the temporary memory of decoding.
const DECODERS_MAX: usize = 4;

/// The body reader that all requests share.
#[derive(Debug)]
pub struct BodyReader {
    budget: Arc<Budget>,
    decoders: Arc<Semaphore>,
    timeout: Duration,
}

/// A body in memory. Its bytes are returned to the budget on drop.
#[derive(Debug)]
pub struct Buffered {
    pub bytes: Bytes,
    share: Arc<Share>,
}

impl Buffered {
    /// Charges memory that the body takes when it is decompressed or decoded, until the body is dropped.
    pub fn charge(&self, bytes: usize) -> Result<(), BodyError> {
        self.share.charge(bytes)
    }

    /// Returns a handle with which a receiver charges memory. The body stays charged while the handle exists.
    pub fn memory(&self) -> RequestMemory {
        let share = self.share.clone();
        RequestMemory::new(move |bytes| {
            share.charge(bytes).map_err(|error| match error {
                BodyError::TooMuchMemory(error) => WriteError::TooMuchMemory(error),
                _ => WriteError::NoMemory,
            })
        })
    }
}

/// The reason why a body could not be read.
#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    #[error("the request is larger than {max} bytes")]
    TooLarge { max: usize },
    #[error(transparent)]
    TooMuchMemory(NeedsTooMuchMemory),
    #[error("the memory for request bodies ({max} bytes) is in use: retry later")]
    Full { max: usize },
    #[error("the request did not arrive within {}s", limit.as_secs_f64())]
    TimedOut { limit: Duration },
    #[error("cannot read the request: {0}")]
    Broken(axum::Error),
}

impl BodyError {
    pub fn status(&self) -> StatusCode {
        match self {
            Self::TooLarge { .. } | Self::TooMuchMemory(_) => StatusCode::PAYLOAD_TOO_LARGE,
            // 429 and 408 are avoided, because remote-write senders drop their samples on those statuses.
            Self::Full { .. } | Self::TimedOut { .. } => StatusCode::SERVICE_UNAVAILABLE,
            Self::Broken(_) => StatusCode::BAD_REQUEST,
        }
    }

    pub fn retry_after(&self) -> Option<Duration> {
        matches!(self, Self::Full { .. } | Self::TimedOut { .. }).then_some(RETRY_AFTER)
    }
}

impl BodyReader {
    /// Creates a reader. `timeout` applies to reading one whole body.
    pub fn new(timeout: Duration, memory: BodyMemory, registry: &Registry) -> Result<Self, prometheus::Error> {
        let refused = metrics::counter(
            registry,
            "pharos_http_bodies_refused_total",
            "Requests rejected because the memory for request bodies was in use.",
        )?;
        Ok(Self { budget: Budget::new(memory, refused), decoders: Arc::new(Semaphore::new(DECODERS_MAX)), timeout })
    }

    /// Reads a body of at most `bytes_max` bytes.
    pub async fn read(&self, body: Body, bytes_max: usize) -> Result<Buffered, BodyError> {
        match tokio::time::timeout(self.timeout, self.collect(body, bytes_max)).await {
            Ok(read) => read,
            Err(_) => Err(BodyError::TimedOut { limit: self.timeout }),
        }
    }

    /// Runs the decoding of a body off the serving threads, once a decoder is free.
    pub async fn decode<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        let decoder = self.decoders.clone().acquire_owned().await.expect("the semaphore is never closed");
        off_thread(move || {
            let _decoder = decoder;
            work()
        })
        .await
    }

    async fn collect(&self, mut body: Body, bytes_max: usize) -> Result<Buffered, BodyError> {
        let too_large = BodyError::TooLarge { max: bytes_max };
        if body.size_hint().lower() > bytes_max as u64 {
            return Err(too_large);
        }
        let share = self.budget.share();
        let mut bytes = BytesMut::new();
        while let Some(frame) = body.frame().await {
            let Ok(data) = frame.map_err(BodyError::Broken)?.into_data() else { continue };
            if bytes.len() + data.len() > bytes_max {
                return Err(too_large);
            }
            // Charge only the bytes that have arrived, so that a client cannot reserve memory by announcing a large
            // body.
            share.charge(data.len())?;
            bytes.extend_from_slice(&data);
        }
        Ok(Buffered { bytes: bytes.freeze(), share: Arc::new(share) })
    }
}

#[cfg(test)]
mod tests {
    use pharos_memory::{MemoryBudget, MemoryKind};

    use super::*;

    const BUFFERED_BYTES_MAX: usize = 256 << 20;
    const REQUEST_BYTES_MAX: usize = 1 << 30;

    fn reader(timeout: Duration) -> BodyReader {
        reader_beside(MemoryBudget::unlimited(), timeout)
    }

    fn reader_beside(queries: MemoryBudget, timeout: Duration) -> BodyReader {
        let memory = BodyMemory { share_bytes: BUFFERED_BYTES_MAX, request_bytes_max: REQUEST_BYTES_MAX, queries };
        BodyReader::new(timeout, memory, &Registry::new()).unwrap()
    }

    /// Returns a streamed body with chunks of the given sizes and no declared length.
    fn pieces(sizes: &[usize]) -> Body {
        let pieces: Vec<_> = sizes.iter().map(|&size| Ok::<_, std::io::Error>(Bytes::from(vec![b'x'; size]))).collect();
        Body::from_stream(futures::stream::iter(pieces))
    }

    #[tokio::test]
    async fn a_body_takes_room_until_it_is_dropped() {
        let reader = reader(Duration::from_secs(60));
        let read = reader.read(pieces(&[3, 4]), 7).await.unwrap();
        assert_eq!(read.bytes.len(), 7);
        assert_eq!(reader.budget.free.available_permits(), BUFFERED_BYTES_MAX - 7);
        drop(read);
        assert_eq!(reader.budget.free.available_permits(), BUFFERED_BYTES_MAX);
    }

    #[tokio::test]
    async fn only_one_body_that_expands_beyond_the_budget_is_admitted_at_a_time() {
        let reader = reader(Duration::from_secs(60));
        let read = || reader.read(pieces(&[3]), 7);
        let first = read().await.unwrap();
        let second = read().await.unwrap();
        first.charge(REQUEST_BYTES_MAX / 2).unwrap();
        assert_eq!(second.charge(REQUEST_BYTES_MAX / 2).unwrap_err().status(), StatusCode::SERVICE_UNAVAILABLE);
        second.charge(1 << 20).expect("a small request still fits");
        drop(first);
        second.charge(REQUEST_BYTES_MAX / 2).unwrap();
    }

    #[tokio::test]
    async fn a_large_request_and_a_large_query_exclude_each_other() {
        let queries = MemoryBudget::new(REQUEST_BYTES_MAX);
        let reader = reader_beside(queries.clone(), Duration::from_secs(60));
        let body = reader.read(Body::empty(), 7).await.unwrap();
        let query = queries.account(MemoryKind::Query);
        query.try_grow(query.limit()).unwrap();
        assert_eq!(body.charge(REQUEST_BYTES_MAX).unwrap_err().status(), StatusCode::SERVICE_UNAVAILABLE);
        query.clear();
        body.charge(REQUEST_BYTES_MAX).unwrap();
        assert_eq!(body.charge(1).unwrap_err().status(), StatusCode::PAYLOAD_TOO_LARGE);
        assert!(query.try_grow(query.limit()).is_err());
        drop(body);
        query.try_grow(query.limit()).unwrap();
        assert_eq!(reader.budget.free.available_permits(), BUFFERED_BYTES_MAX);
    }

    #[tokio::test]
    async fn one_byte_too_many_is_refused() {
        let reader = reader(Duration::from_secs(60));
        for body in [pieces(&[4, 4]), Body::from("12345678")] {
            let refused = reader.read(body, 7).await.unwrap_err();
            assert_eq!(refused.status(), StatusCode::PAYLOAD_TOO_LARGE);
        }
        assert_eq!(reader.budget.free.available_permits(), BUFFERED_BYTES_MAX);
    }

    #[tokio::test]
    async fn without_memory_a_body_is_refused_as_retryable() {
        let reader = reader(Duration::from_secs(60));
        let _taken = reader.budget.free.try_acquire_many(BUFFERED_BYTES_MAX as u32 - 5).unwrap();
        let refused = reader.read(pieces(&[3, 3]), 100).await.unwrap_err();
        assert_eq!((refused.status(), refused.retry_after()), (StatusCode::SERVICE_UNAVAILABLE, Some(RETRY_AFTER)));
        assert_eq!(reader.budget.refused.get(), 1);
        assert_eq!(reader.budget.free.available_permits(), 5);
    }

    #[tokio::test]
    async fn a_body_that_does_not_end_times_out() {
        let reader = reader(Duration::ZERO);
        let endless = futures::stream::pending::<std::io::Result<Bytes>>();
        let refused = reader.read(Body::from_stream(endless), 7).await.unwrap_err();
        assert_eq!((refused.status(), refused.retry_after()), (StatusCode::SERVICE_UNAVAILABLE, Some(RETRY_AFTER)));
    }
}
