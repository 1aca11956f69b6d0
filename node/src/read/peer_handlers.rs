//! Serves the reads that other nodes request from this one: query fragments, index lookups and copies of heads.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, stream};
use pharos_memory::{Account, MemoryBudget, MemoryKind};
use pharos_query::QueryRuntimes;
use pharos_query::distributed::{self, Worker};
use pharos_replica::local_partitions::LocalPartitions;
use pharos_replica::peers::{Handlers, Message, Raw, rejected, to_stream};
use pharos_rpc::peers::ByteStream;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use crate::read::all_partitions::CopyRequest;
use crate::read::index_query::{self, WireRequest};
use crate::read::workers::{BackgroundFragmentRequest, FragmentRequest, RuleFragmentRequest, WorkerRequest};

/// Number of response pieces that are produced ahead of the reader.
const PIECES_AHEAD: usize = 2;

/// Starts serving the requests for the query worker. They run on the same runtimes as whole queries.
pub(crate) fn serve_worker(handlers: &Handlers, worker: &Worker, runtimes: QueryRuntimes) {
    let foreground = (worker.clone(), runtimes.requests);
    let rules = (worker.clone(), runtimes.rules);
    let background = (worker.clone(), runtimes.background);

    handlers.serve_call(&foreground, |(worker, threads), WorkerRequest(request)| async move {
        if Worker::responds_quickly(&request) {
            return Ok(Raw(worker.respond(&request).await.into()));
        }
        let response = AbortOnDropHandle::new(threads.spawn(async move { worker.respond(&request).await }));
        response.await.map(|bytes| Raw(bytes.into())).map_err(|panicked| rejected(panicked.to_string()))
    });

    handlers.serve_stream(&foreground, |(worker, threads), FragmentRequest(request)| async move {
        Ok(run_fragment(async move { worker.serve_unless_overloaded(&request).await }, &threads).await)
    });
    handlers.serve_stream(&rules, |(worker, threads), RuleFragmentRequest(request)| async move {
        Ok(run_fragment(async move { worker.serve(&request).await }, &threads).await)
    });
    handlers.serve_stream(&background, |(worker, threads), BackgroundFragmentRequest(request)| async move {
        Ok(run_fragment(async move { worker.serve_unless_overloaded(&request).await }, &threads).await)
    });
}

/// Starts serving index lookups and copies of heads, whose responses are charged to `memory`.
pub(crate) fn serve_lookups(handlers: &Handlers, local: &Arc<LocalPartitions>, memory: &MemoryBudget) {
    let state = (local.clone(), memory.clone());
    handlers.serve_stream(&state, |(local, memory), request: WireRequest| async move {
        let memory = Arc::new(memory.account(MemoryKind::Metadata));
        let response = index_query::respond(&local, request, Arc::clone(&memory)).await;
        Ok(charged_stream(response.to_bytes(), memory))
    });
    handlers.serve_stream(&state, |(local, memory), request: CopyRequest| async move {
        let copy = request.respond(&local).await?;
        let memory = memory.account(MemoryKind::Metadata);
        memory.try_grow(copy.len()).map_err(|error| rejected(error.to_string()))?;
        Ok(charged_stream(copy, Arc::new(memory)))
    });
}

/// Keeps `memory` charged until the last piece of the response has been sent.
fn charged_stream(response: Bytes, memory: Arc<Account>) -> ByteStream {
    to_stream(response).map(move |piece| (piece, &memory).0).boxed()
}

/// Runs a query fragment on `threads`. Dropping the stream cancels it.
async fn run_fragment(
    started: impl Future<Output = Result<distributed::ByteStream, String>> + Send + 'static,
    threads: &Handle,
) -> ByteStream {
    let (sender, mut receiver) = mpsc::channel(PIECES_AHEAD);
    let work = threads.spawn(async move {
        let mut pieces = match started.await {
            Ok(pieces) => pieces,
            Err(reason) => return drop(sender.send(Err(rejected(reason))).await),
        };
        while let Some(piece) = pieces.next().await {
            if sender.send(piece.map_err(rejected)).await.is_err() {
                return;
            }
        }
    });
    let work = AbortOnDropHandle::new(work);

    // The headers of the response wait for its first piece, so that a small response wakes the caller once.
    let first = receiver.recv().await;
    let rest = stream::unfold((receiver, work), |(mut receiver, work)| async move {
        receiver.recv().await.map(|piece| (piece, (receiver, work)))
    });
    stream::iter(first).chain(rest).boxed()
}
