//! The FIFO queue of a group's commands, bounded by count and by bytes.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use pharos_model::Clock;
use pharos_wal::payload::COMMAND_OVERHEAD_BYTES;
use tokio::sync::{Notify, oneshot};

use super::{ProposeError, ProposerOptions};
use crate::metrics::RaftMetrics;

/// A queued command and the channel for its result.
#[derive(Debug)]
pub(super) struct PendingCommand {
    id: u64,
    pub command: Bytes,
    pub response: oneshot::Sender<Result<Bytes, ProposeError>>,
}

#[derive(Debug)]
pub(super) struct Queue {
    options: ProposerOptions,
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
    pushed: Notify,
    /// Notified when an entry has completed.
    completed: Notify,
    metrics: RaftMetrics,
}

#[derive(Debug, Default)]
struct State {
    /// The queued commands, in the order of their arrival and therefore of their ids.
    waiting: VecDeque<PendingCommand>,
    bytes: usize,
    next_ticket: u64,
    /// Monotonic time at which the next entry is due, set by the most urgent queued command.
    due: Option<Duration>,
    /// Number of entries that have been proposed and have not completed.
    in_flight: usize,
    /// Whether proposals are paused for a leadership transfer.
    held: bool,
    closed: bool,
}

/// The proposer's next action.
#[derive(Debug)]
pub(super) enum Next {
    Propose(Vec<PendingCommand>),
    /// Nothing is due for this long, unless a command is pushed.
    Wait(Duration),
    /// There is nothing to propose.
    Idle,
}

impl Queue {
    pub(super) fn new(options: ProposerOptions, metrics: RaftMetrics, clock: Arc<dyn Clock>) -> Self {
        Self { options, clock, state: Mutex::default(), pushed: Notify::new(), completed: Notify::new(), metrics }
    }

    /// Queues a command that waits at most `linger` for others to share its Raft entry. Returns an id with which it can
    /// be cancelled, and the receiver for its result.
    pub(super) fn push(
        &self,
        command: Bytes,
        linger: Duration,
    ) -> Result<(u64, oneshot::Receiver<Result<Bytes, ProposeError>>), ProposeError> {
        let bytes = command.len();
        let max = self.options.entry_bytes_max;
        if bytes > max {
            return Err(ProposeError::TooLarge { bytes, max });
        }

        let (response, completed) = oneshot::channel();
        let mut state = self.state.lock();
        if state.closed {
            return Err(ProposeError::Stopped { reason: "the node is shutting down".to_owned() });
        }
        let commands = state.waiting.len();
        if commands >= self.options.queue_commands_max || state.bytes + bytes > self.options.queue_bytes_max {
            return Err(ProposeError::Overloaded { commands, bytes: state.bytes });
        }

        let id = state.next_ticket;
        state.next_ticket += 1;
        state.bytes += bytes;
        state.waiting.push_back(PendingCommand { id, command, response });
        let due = due(&*self.clock, linger);
        let sooner = state.due.is_none_or(|earliest| due < earliest);
        if sooner {
            state.due = Some(due);
        }

        // The worker sleeps until the due time that it last saw or until an entry completes, so wake it if this command
        // makes the entry due earlier.
        let batch_bytes = self.options.batch_bytes_min;
        let fills_batch = state.bytes >= batch_bytes && state.bytes - bytes < batch_bytes;
        let wakes = sooner || fills_batch || self.fills_entry(&state);
        drop(state);

        self.metrics.proposals.inc();
        self.metrics.queued_proposals.inc();
        self.metrics.queued_bytes.add(bytes as i64);
        if wakes {
            self.pushed.notify_one();
        }
        Ok((id, completed))
    }

    /// Removes a command from the queue. Returns `false` if it is no longer queued.
    pub(super) fn cancel(&self, ticket: u64) -> bool {
        let mut state = self.state.lock();
        let Ok(at) = state.waiting.binary_search_by_key(&ticket, |waiting| waiting.id) else { return false };
        let removed = state.waiting.remove(at);
        removed.into_iter().for_each(|waiting| self.removed(&mut state, &waiting));
        true
    }

    /// Returns the commands of the next entry if they are due or fill it, and otherwise how long to wait.
    pub(super) fn next(&self) -> Next {
        let mut state = self.state.lock();
        if state.held && !state.closed {
            return Next::Idle;
        }
        let Some(due) = state.due else { return Next::Idle };
        let batch_delay = if self.waits_for_batch(&state) { self.options.batch_delay } else { Duration::ZERO };
        let left = (due + batch_delay).saturating_sub(self.clock.monotonic());
        if !left.is_zero() && !state.closed && !self.fills_entry(&state) {
            return Next::Wait(left);
        }

        let mut bytes = 0;
        let mut batch = Vec::new();
        while let Some(next) = state.waiting.front() {
            let entry_bytes = bytes + COMMAND_OVERHEAD_BYTES + next.command.len();
            if !batch.is_empty() && entry_bytes > self.options.entry_bytes_max {
                break;
            }
            let Some(waiting) = state.waiting.pop_front() else { break };
            self.removed(&mut state, &waiting);
            if waiting.response.is_closed() {
                continue;
            }
            bytes = entry_bytes;
            batch.push(waiting);
        }

        if state.waiting.is_empty() {
            state.due = None;
        }
        if batch.is_empty() {
            return Next::Idle;
        }
        state.in_flight += 1;
        Next::Propose(batch)
    }

    /// Records that an entry has completed.
    pub(super) fn complete_entry(&self) {
        self.state.lock().in_flight -= 1;
        self.completed.notify_waiters();
    }

    /// Pauses or resumes proposals.
    pub(super) fn hold(&self, held: bool) {
        self.state.lock().held = held;
        self.pushed.notify_one();
    }

    /// Waits until no entry is in flight. This is guaranteed to finish only while the queue is paused.
    pub(super) async fn settled(&self) {
        loop {
            let mut completed = std::pin::pin!(self.completed.notified());
            completed.as_mut().enable();
            if self.state.lock().in_flight == 0 {
                return;
            }
            completed.await;
        }
    }

    /// Returns whether the queued commands are small and can wait for an entry in flight to complete.
    fn waits_for_batch(&self, state: &State) -> bool {
        state.in_flight > 0 && state.bytes < self.options.batch_bytes_min
    }

    /// Returns whether the queued commands fill an entry, or take up half of the queue.
    fn fills_entry(&self, state: &State) -> bool {
        let ProposerOptions { queue_commands_max, queue_bytes_max, entry_bytes_max, .. } = self.options;
        state.bytes >= entry_bytes_max.min(queue_bytes_max / 2) || state.waiting.len() >= queue_commands_max / 2
    }

    fn removed(&self, state: &mut State, waiting: &PendingCommand) {
        state.bytes -= waiting.command.len();
        self.metrics.queued_proposals.dec();
        self.metrics.queued_bytes.sub(waiting.command.len() as i64);
    }

    /// Waits until a command is pushed or the queue is closed.
    pub(super) async fn pushed(&self) {
        self.pushed.notified().await;
    }

    pub(super) fn close(&self) {
        self.state.lock().closed = true;
        self.pushed.notify_one();
    }

    /// Returns whether the queue is closed and empty.
    pub(super) fn is_done(&self) -> bool {
        let state = self.state.lock();
        state.closed && state.waiting.is_empty()
    }
}

/// Returns the monotonic time at which a command that arrives now and may wait for `linger` is due. That is the next
/// multiple of `linger` on the wall clock, so that the entries of all groups on all nodes share writes and syncs.
fn due(clock: &dyn Clock, linger: Duration) -> Duration {
    let now = clock.monotonic();
    let linger_ms = i64::try_from(linger.as_millis()).unwrap_or(i64::MAX);
    if linger_ms == 0 {
        return now;
    }
    now + Duration::from_millis((linger_ms - clock.now_ms().rem_euclid(linger_ms)).unsigned_abs())
}

#[cfg(test)]
mod tests {
    use pharos_model::clock::ManualClock;

    use super::*;
    use crate::metrics::Metrics;

    const MS: Duration = Duration::from_millis(1);

    fn queue(clock: &Arc<ManualClock>) -> Queue {
        let metrics = Metrics::register(&prometheus::Registry::new()).expect("an empty registry").raft;
        let options = ProposerOptions { batch_delay: MS * 10, batch_bytes_min: 100, ..ProposerOptions::default() };
        Queue::new(options, metrics, Arc::clone(clock) as Arc<dyn Clock>)
    }

    fn push(queue: &Queue, bytes: usize) -> oneshot::Receiver<Result<Bytes, ProposeError>> {
        queue.push(Bytes::from(vec![0; bytes]), Duration::ZERO).expect("room").1
    }

    fn entry(next: Next) -> usize {
        match next {
            Next::Propose(batch) => batch.len(),
            other => panic!("an entry was expected, not {other:?}"),
        }
    }

    #[test]
    fn little_waits_for_the_end_of_the_entry_before_it_but_not_for_long() {
        let clock = Arc::new(ManualClock::at(0));
        let queue = queue(&clock);
        let _first = push(&queue, 10);
        assert_eq!(entry(queue.next()), 1, "nothing is in flight, nobody waits");
        let _second = push(&queue, 10);
        assert!(matches!(queue.next(), Next::Wait(left) if left == MS * 10));
        clock.advance(MS * 9);
        let _third = push(&queue, 10);
        assert!(matches!(queue.next(), Next::Wait(left) if left == MS));
        queue.complete_entry();
        assert_eq!(entry(queue.next()), 2, "what it waited for has its answer");
        let _fourth = push(&queue, 10);
        clock.advance(MS * 10);
        assert_eq!(entry(queue.next()), 1, "it has waited long enough");
    }

    #[test]
    fn much_waits_for_nobody() {
        let clock = Arc::new(ManualClock::at(0));
        let queue = queue(&clock);
        let _first = push(&queue, 10);
        assert_eq!(entry(queue.next()), 1);
        let _second = push(&queue, 60);
        assert!(matches!(queue.next(), Next::Wait(_)));
        let _third = push(&queue, 60);
        assert_eq!(entry(queue.next()), 2);
    }

    #[test]
    fn commands_are_due_at_the_same_time_on_nodes_that_started_apart() {
        for started_ms in [0, 7, 1_150] {
            for now_ms in [1_200, 1_201, 1_234, 1_299] {
                let clock = ManualClock::at(now_ms - started_ms);
                clock.set_by(started_ms);
                let due_ms = |linger| now_ms + (due(&clock, linger) - clock.monotonic()).as_millis() as i64;
                assert_eq!([due_ms(Duration::ZERO), due_ms(MS * 100)], [now_ms, 1_300]);
            }
        }
    }
}
