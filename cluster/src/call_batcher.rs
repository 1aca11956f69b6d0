//! Batches concurrent requests to one destination. Requests that arrive while a call is in flight are deduplicated and
//! sent together in the next call.
//!
//! Invariant: a caller gets the response of a call that started after it arrived, never that of a call already in
//! flight.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use pharos_rpc::self_wake::yield_to_joined;

type Responses<Q, A, E> = Result<Arc<BTreeMap<Q, A>>, E>;
/// A call shared by all callers in its batch. It makes progress as long as one of them is waiting.
type SharedCall<Q, A, E> = Shared<BoxFuture<'static, Responses<Q, A, E>>>;

/// Runs one call at a time, and collects one batch of callers for the next.
pub(crate) struct CallBatcher<Q, A, E> {
    waiting: Mutex<Option<PendingBatch<Q, A, E>>>,
    turn: tokio::sync::Mutex<()>,
}

struct PendingBatch<Q, A, E> {
    requests: BTreeSet<Q>,
    round: SharedCall<Q, A, E>,
}

impl<Q, A, E> Default for CallBatcher<Q, A, E> {
    fn default() -> Self {
        Self { waiting: Mutex::new(None), turn: tokio::sync::Mutex::new(()) }
    }
}

impl<Q, A, E> CallBatcher<Q, A, E>
where
    Q: Clone + Ord + Send + Sync + 'static,
    A: Clone + Send + Sync + 'static,
    E: Clone + Send + Sync + 'static,
{
    /// Adds `request` to the next batch and returns its response. The batch is sent with `call`, or with the `call` of
    /// an earlier caller in the same batch. Returns `None` if the call yields fewer responses than requests.
    pub(crate) async fn submit<F>(
        self: &Arc<Self>,
        request: Q,
        call: impl FnOnce(Vec<Q>) -> F + Send + 'static,
    ) -> Result<Option<A>, E>
    where
        F: Future<Output = Result<Vec<A>, E>> + Send + 'static,
    {
        Ok(self.submit_all(vec![request.clone()], call).await?.get(&request).cloned())
    }

    /// Adds several requests like [`Self::submit`], and returns the responses of their whole batch.
    pub(crate) async fn submit_all<F>(
        self: &Arc<Self>,
        requests: Vec<Q>,
        call: impl FnOnce(Vec<Q>) -> F + Send + 'static,
    ) -> Responses<Q, A, E>
    where
        F: Future<Output = Result<Vec<A>, E>> + Send + 'static,
    {
        let begin = || {
            let rounds = Arc::clone(self);
            let round = async move {
                let _turn = rounds.turn.lock().await;
                // Close the batch: callers that arrive from here on need a call that starts later.
                let waiting = rounds.waiting.lock().take();
                let requests: Vec<Q> = waiting.into_iter().flat_map(|waiting| waiting.requests).collect();
                let responses = call(requests.clone()).await?;
                Ok(Arc::new(requests.into_iter().zip(responses).collect()))
            };
            PendingBatch { requests: BTreeSet::new(), round: round.boxed().shared() }
        };

        let round = {
            let mut waiting = self.waiting.lock();
            let waiting = waiting.get_or_insert_with(begin);
            waiting.requests.extend(requests);
            waiting.round.clone()
        };

        // A query asks for the metadata and for its partitions side by side, and both belong into one batch.
        yield_to_joined().await;
        round.await
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::{join, poll};
    use tokio::sync::Semaphore;

    use super::*;

    #[derive(Default)]
    struct Calls {
        begun: Arc<Mutex<Vec<Vec<u32>>>>,
        rounds: Arc<CallBatcher<u32, u32, ()>>,
    }

    impl Calls {
        /// Submits `request` in a call that completes when `gate` allows it and responds with ten times the input.
        async fn request(&self, request: u32, gate: &Arc<Semaphore>) {
            let begun = self.begun.clone();
            let gate = gate.clone();
            let call = move |requests: Vec<u32>| async move {
                begun.lock().push(requests.clone());
                gate.acquire().await.expect("the gate stays open").forget();
                Ok(requests.into_iter().map(|request| request * 10).collect())
            };
            assert_eq!(self.rounds.submit(request, call).await, Ok(Some(request * 10)));
        }
    }

    #[tokio::test]
    async fn all_who_come_during_a_call_share_the_next() {
        let calls = Calls::default();
        let gate = Arc::new(Semaphore::new(0));
        let mut first = pin!(calls.request(1, &gate));
        let mut along = pin!(calls.request(2, &gate));
        assert!(poll!(&mut first).is_pending() && poll!(&mut along).is_pending());
        assert!(poll!(&mut first).is_pending());
        let mut second = pin!(calls.request(1, &gate));
        let mut third = pin!(calls.request(3, &gate));
        let mut same = pin!(calls.request(3, &gate));
        assert!(poll!(&mut second).is_pending() && poll!(&mut third).is_pending() && poll!(&mut same).is_pending());
        assert_eq!(*calls.begun.lock(), [vec![1, 2]]);
        gate.add_permits(1);
        join!(first, along);
        assert!(poll!(&mut second).is_pending());
        assert!(poll!(&mut second).is_pending());
        let mut late = pin!(calls.request(1, &gate));
        assert!(poll!(&mut late).is_pending());
        assert_eq!(*calls.begun.lock(), [vec![1, 2], vec![1, 3]]);
        gate.add_permits(2);
        join!(second, third, same, late);
        assert_eq!(*calls.begun.lock(), [vec![1, 2], vec![1, 3], vec![1]], "who came during the second needs a third");
    }

    #[tokio::test]
    async fn who_leaves_takes_no_call_along() {
        let calls = Calls::default();
        let gate = Arc::new(Semaphore::new(0));
        let mut stays = Box::pin(calls.request(1, &gate));
        let mut leads = Box::pin(calls.request(2, &gate));
        assert!(poll!(&mut leads).is_pending() && poll!(&mut stays).is_pending());
        drop(leads);
        gate.add_permits(1);
        stays.await;
        let mut given_up = Box::pin(calls.request(1, &gate));
        assert!(poll!(&mut given_up).is_pending() && poll!(&mut given_up).is_pending());
        drop(given_up);
        gate.add_permits(1);
        calls.request(1, &gate).await;
    }
}
