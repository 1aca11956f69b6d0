//! Sends samples to one destination in cycles.
//!
//! A *round* is the set of one partition's samples that is sent as a unit: those in the next time range, and those that
//! arrived too late for an earlier range. A *cycle* sends one round of every partition that this node leads. The
//! samples of all partitions are batched together and sent by several concurrent shards. Within a cycle a series always
//! uses the same shard, and cycles do not overlap, so the samples of a series arrive in order.
//!
//! [`crate::eras`] keeps that order when a series moves to another partition.
//!
//! The backlog stays in the partitions. While a destination is down, only the batches that its shards hold are in
//! memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use pharos_model::fixed_bound::FixedBound;
use pharos_model::{Clock, PartitionId, TenantId, TimeRange, TimestampMs};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::{debug, warn};

use crate::batch::Batch;
use crate::eras::{EraStarts, Sent};
use crate::fill::{Filler, Part, RoundSelection, parts};
use crate::metrics::DropReason;
use crate::pace::{Cycle, CycleSettings};
use crate::position::{Change, Position, Recipient, Record, Verdict};
use crate::round::{PartitionProgress, Step, next_step};
use crate::sender::Sender;
use crate::source::{Source, SourceError};

/// How often to check whether this node still leads the partitions that it is sending.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long sending may continue after the node starts to shut down. The next leader, or this node after a restart,
/// sends the remaining samples.
const FINISH_MAX: Duration = Duration::from_secs(3);

/// The task that sends to one destination.
#[derive(Debug)]
pub(crate) struct Runner {
    source: Arc<dyn Source>,
    sender: Arc<Sender>,
    clock: Arc<dyn Clock>,
    recipient: Recipient,
    pace: CycleSettings,
    /// For each partition, what this node has sent last. An entry is removed when this node stops leading the partition.
    sent: BTreeMap<PartitionId, Sent>,
    filler: Option<Box<Filler>>,
}

/// The samples of one partition that are sent next: those in the time range that `position` gives, and those that
/// arrived too late to be sent with an earlier range.
#[derive(Debug)]
struct Round {
    partition: PartitionId,
    position: Position,
    /// The start of an era, if `position` is only the part of the round before it.
    before_ms: Option<TimestampMs>,
    /// Whether an earlier leader may already have sent some of these samples.
    is_repeated: bool,
}

/// The samples to send next from all partitions that this node leads, with at most one `Round` per partition.
#[derive(Debug, Default)]
struct Rounds {
    rounds: Vec<Round>,
    is_behind: bool,
    /// Whether no partition that is missing from `rounds` has unsent samples.
    are_all_known: bool,
}

impl Runner {
    pub(crate) fn new(source: Arc<dyn Source>, sender: Arc<Sender>, clock: Arc<dyn Clock>, tenant: TenantId) -> Self {
        let recipient = Recipient { tenant, destination: sender.destination.id.clone() };
        let pace = CycleSettings::new(&sender.destination.config.queue_config);
        Self { source, sender, clock, recipient, pace, sent: BTreeMap::new(), filler: None }
    }

    /// Sends until `stop` is cancelled.
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let deadline = self.sender.destination.config.queue_config.batch_send_deadline.as_std();
        let source = Arc::clone(&self.source);
        let clock = Arc::clone(&self.clock);
        let recipient = self.recipient.clone();
        let _beginning = AbortOnDropHandle::new(tokio::spawn(begin_new_partitions(source, clock, recipient)));

        while !stop.is_cancelled() {
            let begun = Instant::now();
            let is_behind = tokio::select! {
                is_behind = self.cycle() => is_behind,
                () = async { stop.cancelled().await; sleep(FINISH_MAX).await } => false,
            };
            self.sender.metrics.clear_pending();

            let pause = if is_behind { Duration::ZERO } else { deadline.saturating_sub(begun.elapsed()) };
            tokio::select! {
                () = stop.cancelled() => {}
                () = sleep(pause) => {}
            }
        }

        // Record in the Raft logs which time ranges were sent completely, so that the next leader does not resend them.
        let reported = join_all(self.sent.iter().map(|(partition, sent)| self.commit_sent_round(*partition, *sent)));
        let _ = tokio::time::timeout(FINISH_MAX, reported).await;
    }

    async fn commit_sent_round(&self, partition: PartitionId, sent: Sent) {
        let Sent { round: sent_round, before_ms } = sent;
        if let Ok(Some(position)) = self.source.position(partition, &self.recipient).await
            && position.round == sent_round
            && !position.is_empty()
        {
            let change = match before_ms {
                Some(before_ms) => Change::Part { sent_round, before_ms },
                None => Change::Next { sent_round, watermark_ms: position.watermark_ms },
            };
            let _ = self.source.write(partition, Record { recipient: self.recipient.clone(), change }).await;
        }
    }

    /// Sends the next time range of samples from each partition that this node leads. Returns whether a backlog
    /// remains.
    async fn cycle(&mut self) -> bool {
        let begun = Instant::now();
        let led = self.source.led();
        self.sent.retain(|partition, _| led.contains(partition));
        let eras = EraStarts(self.source.era_starts());
        let Rounds { rounds, is_behind, are_all_known } = self.rounds(&led, &eras).await;
        if rounds.is_empty() {
            if are_all_known {
                self.sender.metrics.set_all_sent();
            }
            return is_behind;
        }

        let late_series = rounds.iter().map(|round| round.position.resend.series_count()).sum();
        let mut filler = self.filler.take().unwrap_or_else(|| Box::new(Filler::new(&self.sender.destination)));
        self.sender.metadata.begin_cycle();
        filler.begin(self.pace.shards, self.sender.message());

        let partitions = rounds.iter().map(|round| round.partition).collect();
        let sent = tokio::select! {
            sent = self.send(rounds, filler) => sent,
            () = self.lost_lead(&partitions) => {
                // The new leader resends whatever was not acknowledged.
                debug!("partition leadership changed, restarting the remote write cycle");
                return true;
            }
        };

        self.sent.extend(sent.rounds);
        self.filler = sent.filler;

        let (busy, failures) = self.sender.take_load();
        let cycle = Cycle {
            took: begun.elapsed(),
            busy,
            series: sent.series,
            late_series,
            is_behind,
            has_failed: failures > 0,
        };
        self.pace = self.pace.after(cycle, &self.sender.destination.config.queue_config);
        self.show();
        is_behind
    }

    fn show(&self) {
        let metrics = &self.sender.metrics;
        let queue = &self.sender.destination.config.queue_config;
        metrics.shards.set(self.pace.shards as i64);
        metrics.shards_desired.set(self.pace.shards_desired);
        metrics.shards_min.set(queue.min_shards);
        metrics.shards_max.set(queue.max_shards);
        metrics.shard_capacity.set(queue.capacity);
        metrics.samples_per_send_max.set(queue.max_samples_per_send);
    }

    /// Returns once another node leads one of the partitions.
    async fn lost_lead(&self, partitions: &BTreeSet<PartitionId>) {
        loop {
            sleep(POLL_INTERVAL).await;
            self.show_highest();
            if !partitions.is_subset(&self.source.led()) {
                return;
            }
        }
    }

    /// Updates the metric that reports the timestamp of the newest stored sample. This also runs while the destination
    /// is down, so that its lag is visible.
    fn show_highest(&self) {
        let newest = self
            .source
            .led()
            .into_iter()
            .filter_map(|partition| self.source.newest_ms(partition, &self.recipient.tenant));
        if let Some(newest_ms) = newest.max() {
            self.sender.metrics.set_highest(newest_ms.min(self.clock.now_ms()));
        }
    }

    /// Returns the starts of eras that hold back any of the rounds, which must have been committed.
    async fn barriers(&self, rounds: impl Iterator<Item = &Round>, eras: &EraStarts) -> BTreeSet<TimestampMs> {
        let awaited: BTreeSet<TimestampMs> = rounds.flat_map(|round| eras.awaited_by(&round.position)).collect();
        let are_passed = join_all(awaited.iter().map(|ts| self.source.is_sent_before(*ts, &self.recipient))).await;
        awaited.into_iter().zip(are_passed).filter(|(_, is_passed)| !is_passed).map(|(start_ms, _)| start_ms).collect()
    }

    /// Chooses the time range to send next from each partition in `led`. Returns the ranges after they have been
    /// committed to the partitions' Raft logs.
    async fn rounds(&self, led: &BTreeSet<PartitionId>, eras: &EraStarts) -> Rounds {
        self.show_highest();
        let mut rounds = Rounds { are_all_known: true, ..Rounds::default() };
        let begin = |partition: PartitionId| async move { (partition, self.begin(partition, eras).await) };

        let mut begun = Vec::new();
        for (partition, round) in join_all(led.iter().copied().map(begin)).await {
            match round {
                Ok(round) => begun.extend(round),
                Err(error) => {
                    rounds.are_all_known = false;
                    debug!(%partition, %error, "cannot start a remote write round, skipping the partition for this cycle");
                }
            }
        }

        let barriers = self.barriers(begun.iter().map(|(round, _)| round), eras).await;
        for (round, has_more) in begun {
            if round.position.is_empty() || eras.awaited_by(&round.position).any(|ts| barriers.contains(&ts)) {
                rounds.are_all_known = false;
            } else {
                rounds.is_behind |= has_more;
                rounds.rounds.push(round);
            }
        }
        rounds
    }

    /// Returns the samples to send next from a partition, if any, and whether newer samples are ready to be sent
    /// immediately after them.
    async fn begin(&self, partition: PartitionId, eras: &EraStarts) -> Result<Option<(Round, bool)>, SourceError> {
        let newest_ms = self.source.newest_ms(partition, &self.recipient.tenant);
        let mut position = self.source.position(partition, &self.recipient).await?;
        let settled_ms = self.clock.now_ms().saturating_sub(self.pace.lag_ms);
        let sent = self.sent.get(&partition).copied();
        let sent_round = sent.and_then(Sent::whole_round);
        let seen = PartitionProgress { sent_round, newest_ms, settled_ms, step_ms: self.pace.step_ms };
        let mut is_repeated = true;

        let step = match (next_step(position.as_ref(), seen), &position) {
            (Step::Send, Some(position)) => eras.completion(position, sent).map_or(Step::Send, Step::Write),
            (step, _) => step,
        };

        match step {
            Step::Wait => return Ok(None),
            Step::Send => {}
            Step::Write(change) => {
                let record = Record { recipient: self.recipient.clone(), change };
                match self.source.write(partition, record).await? {
                    Verdict::Applied => is_repeated = false,
                    // Another node briefly led the partition and changed the recorded progress first.
                    Verdict::Outdated => {}
                    Verdict::TooManyDestinations => {
                        FixedBound::RemoteWriteDestinations.record_exceeded();
                        warn!(%partition, "too many remote write destinations for a partition")
                    }
                    Verdict::Malformed => {
                        return Err(SourceError("a remote write record could not be decoded".to_owned()));
                    }
                }
                position = self.source.position(partition, &self.recipient).await?;
            }
        }

        let Some(position) = position.filter(|position| !position.is_empty()) else { return Ok(None) };
        let has_more =
            newest_ms.is_some_and(|newest_ms| newest_ms > position.watermark_ms) && position.watermark_ms < settled_ms;
        let before_ms = eras.end_of_part(&position);
        let position = before_ms.map(|start_ms| position.before(start_ms)).unwrap_or(position);
        Ok(Some((Round { partition, position, before_ms, is_repeated }, has_more)))
    }

    /// Reads the samples of `rounds` from storage and sends them to the destination. The result lists each partition
    /// for which the destination has accepted or permanently rejected every sample.
    async fn send(&self, rounds: Vec<Round>, mut filler: Box<Filler>) -> RoundOutcomes {
        let is_repeated = rounds.iter().any(|round| round.is_repeated);
        let mut shards = Shards::start(&self.sender, self.pace.shards, is_repeated);
        let mut sent = BTreeMap::new();

        // Each partition is sent up to its own end time. The earliest of these is the time up to which all partitions
        // will have been sent, which the metric for the highest sent timestamp reports.
        let until_ms = rounds.iter().map(|round| round.position.watermark_ms).min();
        for round in rounds {
            let partition = round.partition;
            let done = Sent { round: round.position.round, before_ms: round.before_ms };
            if round.position.resend.has_overflown() {
                self.sender.metrics.repeated_ranges.inc();
            }
            let read;
            (filler, read) = self.read(round, filler, &mut shards).await;
            match read {
                Ok(()) => drop(sent.insert(partition, done)),
                Err(error) => warn!(%partition, %error, "cannot read samples for remote write, will retry"),
            }
        }

        for (shard, batch) in filler.finish() {
            shards.push(shard, batch).await;
        }
        let all_arrived = shards.finish().await;
        if !all_arrived {
            sent.clear();
        } else if let Some(until_ms) = until_ms {
            self.sender.metrics.set_highest_sent(until_ms);
        }

        for reason in DropReason::ALL {
            self.sender.metrics.count_dropped(reason, filler.left.counts(reason));
        }
        let series = filler.series;
        // Discard the batch builder if delivery failed, because it remembers bucket bounds that may not have been sent.
        RoundOutcomes { rounds: sent, series, filler: all_arrived.then_some(filler) }
    }

    async fn read(
        &self,
        round: Round,
        mut filler: Box<Filler>,
        shards: &mut Shards,
    ) -> (Box<Filler>, Result<(), SourceError>) {
        if self.sender.destination.config.send_exemplars {
            filler.begin_round(self.source.exemplars(round.partition, &self.recipient, &round.position));
        }

        for (part, range) in parts(&round.position) {
            let read;
            (filler, read) = self.read_part(&round, part, range, filler, shards).await;
            if read.is_err() {
                return (filler, read);
            }
        }

        if filler.has_exemplars() {
            let filled = tokio::task::spawn_blocking(move || {
                filler.add_detached_exemplars();
                filler
            });
            filler = filled.await.expect("filling batches does not panic");
            while let Some((shard, full)) = filler.next_full() {
                shards.push(shard, full).await;
            }
        }
        (filler, Ok(()))
    }

    async fn read_part(
        &self,
        round: &Round,
        part: Part,
        range: TimeRange,
        mut filler: Box<Filler>,
        shards: &mut Shards,
    ) -> (Box<Filler>, Result<(), SourceError>) {
        let Round { partition, position, .. } = round;
        let partition = *partition;
        let tenant = &self.recipient.tenant;
        let metrics = if let Part::Late { metrics } = &part { &metrics[..] } else { &[] };
        let selected = self.source.select(partition, tenant, range, metrics).await;
        let mut selection = match selected {
            Ok(selection) => selection,
            Err(error) => return (filler, Err(error)),
        };

        // Fetch the list of late-arriving samples after the storage read has started, so that `behind` lists every late
        // sample that the read can return.
        let behind = self.source.behind(partition, &self.recipient);

        let mut wanted = RoundSelection { position: position.clone(), behind, part };
        loop {
            let mut batch = match selection.next().await {
                Ok(Some(batch)) => batch,
                Ok(None) => return (filler, Ok(())),
                Err(error) => return (filler, Err(error)),
            };

            let mut from = 0;
            let count = batch.len();
            while from < count {
                // Decoding and relabelling are CPU-bound, so they run on a blocking thread.
                let filled = tokio::task::spawn_blocking(move || {
                    let next = filler.fill(&mut *batch, from, &wanted);
                    (filler, batch, wanted, next)
                });
                let next;
                (filler, batch, wanted, next) = filled.await.expect("filling batches does not panic");

                while let Some((shard, full)) = filler.next_full() {
                    shards.push(shard, full).await;
                }
                match next {
                    Ok(next) => from = next,
                    Err(error) => return (filler, Err(error)),
                }
            }
        }
    }
}

/// Starts tracking the partitions that growth adds. A cycle does so too, but it does not end while the destination is
/// down, and the samples that a new partition got in the meantime would never be sent.
async fn begin_new_partitions(source: Arc<dyn Source>, clock: Arc<dyn Clock>, recipient: Recipient) {
    loop {
        sleep(POLL_INTERVAL).await;
        for partition in source.led() {
            if !source.recipients(partition).contains(&recipient) {
                let change = Change::Begin { watermark_ms: clock.now_ms() };
                // The next check repeats a command that has failed.
                let _ = source.write(partition, Record { recipient: recipient.clone(), change }).await;
            }
        }
    }
}

/// The result of sending one time range from each partition. `rounds` has the partitions for which that succeeded.
struct RoundOutcomes {
    rounds: BTreeMap<PartitionId, Sent>,
    /// The number of series that had samples sent.
    series: usize,
    filler: Option<Box<Filler>>,
}

/// Concurrent sender tasks, each of which sends its batches in order. Dropping this cancels them.
struct Shards {
    sender: Arc<Sender>,
    queues: Vec<mpsc::Sender<Batch>>,
    tasks: JoinSet<()>,
}

impl Shards {
    fn start(sender: &Arc<Sender>, count: usize, is_repeated: bool) -> Self {
        let mut tasks = JoinSet::new();
        let start = |_| {
            let (queue, mut batches) = mpsc::channel(sender.destination.batches_waiting_max());
            let sender = Arc::clone(sender);
            tasks.spawn(async move {
                while let Some(batch) = batches.recv().await {
                    sender.deliver(batch, is_repeated).await;
                }
            });
            queue
        };
        let queues = (0..count).map(start).collect();
        Self { sender: Arc::clone(sender), queues, tasks }
    }

    /// Queues a batch for a shard, waiting if its queue is full.
    async fn push(&mut self, shard: usize, batch: Batch) {
        self.sender.metrics.change_pending(batch.counts(), 1);
        let queue = &self.queues[shard];
        let Err(mpsc::error::TrySendError::Full(batch)) = queue.try_send(batch) else { return };
        self.sender.metrics.enqueue_retries.inc();
        // The queue is closed only if the shard has panicked, which `finish` detects.
        let _ = queue.send(batch).await;
    }

    /// Waits until all batches have been delivered. Returns `false` if some may not have been.
    async fn finish(mut self) -> bool {
        self.queues.clear();
        let mut all_arrived = true;
        while let Some(ended) = self.tasks.join_next().await {
            all_arrived &= ended.inspect_err(|error| warn!(%error, "a remote write shard failed")).is_ok();
        }
        all_arrived
    }
}

#[cfg(test)]
mod tests;
