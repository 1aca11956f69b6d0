//! Decides what is sent of each series that the blocks of a slice have of one family. It reads no file.

use pharos_model::{BlockSpan, LabelSet, Sample};
use pharos_tsdb_block::{SeriesRef, crc32c};

use super::account::{Fate, Flaw};
use super::basis::Basis;
use super::choice::{self, Choice, Member, Replica, Track};
use super::ledger::{Claims, Tails};
use super::naming::{has_counter_name, has_rule_name, labels_of_earlier_releases};
use super::other_imports::Probes;
use super::own_samples::OwnTimes;
use super::reading::{Content, OpenBlock};
use super::replica_labels::Role;
use crate::spans::Spans;
use crate::table::time;

/// One series of one block.
#[derive(Debug)]
pub(super) struct Candidate {
    /// The position of its block in the slice.
    pub block: usize,
    pub series: SeriesRef,
    /// Its labels in the block, and those that it gets.
    pub own: LabelSet,
    pub labels: LabelSet,
    /// Those of its own labels that name its replica.
    pub replica: LabelSet,
    pub content: Content,
    pub flaw: Option<Flaw>,
    /// The times that are taken from it.
    pub kept: Spans,
}

/// What the families of a slice share.
#[derive(Debug)]
pub(super) struct Context<'a> {
    pub blocks: &'a [OpenBlock<'a>],
    pub raw_retained: &'a Spans,
    pub probes: &'a Probes,
    pub own_times: &'a OwnTimes,
    pub tails: &'a Tails,
    /// With the number of this source.
    pub claims: Option<(&'a mut Claims, usize)>,
}

/// The order of preference. The labels of a series come first, because a hashring spreads the series of one sender over
/// the blocks of all receivers.
type ReplicaKey<'a> = (i64, &'a LabelSet, usize, &'a LabelSet);

impl Candidate {
    pub(super) fn fate(&self, block: &OpenBlock<'_>) -> Fate {
        let track = &self.content.track;
        // Windows are read only where they are wanted.
        let is_wanted = |ts: &i64| !block.planned.is_raw() || block.wanted.contains(*ts);
        if !track.times().any(|ts| is_wanted(&ts)) {
            Fate::Excluded
        } else if !self.kept.is_empty() && track.times().filter(is_wanted).any(|ts| self.kept.contains(ts)) {
            Fate::Stored
        } else {
            Fate::Duplicate
        }
    }

    /// Returns whether all that was read of it is taken.
    pub(super) fn is_whole(&self) -> bool {
        self.kept == Spans::from(choice::ALWAYS) || self.content.track.times().all(|ts| self.kept.contains(ts))
    }

    /// Adds what it leaves to other replicas to the basis of its block. `same` are all candidates with its labels.
    pub(super) fn add_to_basis(&self, same: &[Self], blocks: &[OpenBlock<'_>], basis: &mut Basis) {
        let taken = || same.iter().filter(|other| !other.kept.is_empty());
        let stands_in = |other: &Self| blocks[other.block].planned.is_raw() && other.key(blocks) > self.key(blocks);
        if matches!(self.flaw, Some(Flaw::Damaged(_))) && taken().any(stands_in) {
            basis.add(crc32c(&self.series.0.to_le_bytes()));
        }

        // A sample that another replica has too is stored once, whichever of them sends it.
        let is_stored = |sample: Sample| {
            self.kept.contains(sample.ts)
                || taken().any(|other| other.kept.contains(sample.ts) && other.content.track.has(sample))
        };
        for sample in self.content.track.samples.iter().filter(|sample| !is_stored(**sample)) {
            basis.add_yielded(self.series, sample.ts);
        }
    }

    /// Gives up the times in which the cluster has samples of its own. Returns whether that leaves a sample out.
    pub(super) fn yield_to_cluster(&mut self, own_times: &OwnTimes, block: &OpenBlock<'_>) -> bool {
        let Some(own) = own_times.of_series(&self.labels) else { return false };
        let is_doubled = |ts: i64| own.contains(ts) && self.kept.contains(ts);
        let yields = block.planned.is_raw() && self.content.track.times().any(is_doubled);
        if yields {
            self.kept = self.kept.without(own);
        }
        yields
    }

    /// Returns those of its replica labels that its samples can disprove. Replicas scrape at different times, but
    /// evaluate rules at the same ones.
    fn presumed(&self, blocks: &[OpenBlock<'_>]) -> LabelSet {
        let is_presumed = |role: Role| role == Role::Sender || (role == Role::Scraper && !has_rule_name(&self.own));
        blocks[self.block].naming.with_role(&self.own, is_presumed)
    }

    fn is_concurrent(&self, other: &Self, blocks: &[OpenBlock<'_>]) -> bool {
        let lives = self.wanted_life(blocks).zip(other.wanted_life(blocks));
        lives.is_some_and(|(a, b)| a.start_ms < b.end_ms && b.start_ms < a.end_ms)
    }

    fn key<'a>(&'a self, blocks: &'a [OpenBlock<'_>]) -> ReplicaKey<'a> {
        let OpenBlock { planned, rank, .. } = &blocks[self.block];
        (planned.resolution_ms(), &self.replica, *rank, &planned.replica)
    }

    /// Returns the time from the first to the last sample that is wanted.
    fn wanted_life(&self, blocks: &[OpenBlock<'_>]) -> Option<BlockSpan> {
        Spans::from(self.content.track.life()?).within(&blocks[self.block].wanted).joined_to(1).iter().next()
    }

    fn refuse(&mut self, flaw: Flaw) {
        self.flaw.get_or_insert(flaw);
        self.content.track = Track::default();
        self.kept = Spans::default();
    }
}

/// Sets the kept times and the flaw of each candidate, and adds the ends of counters to `next_tails`.
pub(super) fn decide(candidates: &mut [Candidate], context: &mut Context<'_>, next_tails: &mut Tails) {
    let blocks = context.blocks;
    candidates.sort_by(|a, b| (&a.labels, a.block, &a.own).cmp(&(&b.labels, b.block, &b.own)));
    for same in candidates.chunk_by_mut(|a, b| a.labels == b.labels) {
        refuse_unclear(same, blocks);
        refuse_collisions(same, blocks);
        refuse_stored(same, context.probes, context.own_times);
        if let Some((claims, source)) = &mut context.claims {
            refuse_claimed(same, blocks, claims, *source);
        }
    }

    let (members, replicas, places) = arrange(candidates, context);
    let choices = choice::choose(&members, &replicas, context.raw_retained);

    let mut places = places.into_iter();
    for (at, (same, choice)) in candidates.chunk_by_mut(|a, b| a.labels == b.labels).zip(&choices).enumerate() {
        next_tails.extend(choice.tail.map(|tail| (same[0].labels.hash64(), tail)));
        let contradicts_earlier =
            same.iter().any(|it| contradicts_earlier(it, &blocks[it.block], &replicas, at, choice));
        for (candidate, replica) in same.iter_mut().zip(places.by_ref()) {
            let left = choice.left[replica].within(&blocks[candidate.block].wanted);
            candidate.kept = choice.kept[replica].clone();
            if contradicts_earlier {
                candidate.refuse(Flaw::EarlierImport);
            } else if !left.is_empty() && candidate.content.track.times().any(|ts| left.contains(ts)) {
                candidate.flaw.get_or_insert(Flaw::Hole(left));
            }
        }
    }
}

/// Refuses the series with a label that may be either a replica's or their own.
fn refuse_unclear(same: &mut [Candidate], blocks: &[OpenBlock<'_>]) {
    let presumed = Vec::from_iter(same.iter().map(|candidate| candidate.presumed(blocks)));
    let disprove = |a: usize, b: usize| {
        presumed[a] != presumed[b]
            && same[a].is_concurrent(&same[b], blocks)
            && same[a].content.track.differs_from(&same[b].content.track)
    };
    let is_disproved = (0..same.len()).any(|a| (0..a).any(|b| disprove(a, b)));

    for (candidate, presumed) in same.iter_mut().zip(presumed) {
        let unclear = blocks[candidate.block].naming.with_role(&candidate.own, |role| role == Role::Unclear);
        let label = unclear.iter().chain(presumed.iter().filter(|_| is_disproved)).next();
        if let Some(label) = label
            && candidate.wanted_life(blocks).is_some()
        {
            candidate.refuse(Flaw::UnclearLabel(label.name.to_owned()));
        }
    }
}

/// Refuses the later of two different series of one replica that would get the same labels.
fn refuse_collisions(same: &mut [Candidate], blocks: &[OpenBlock<'_>]) {
    for at in 1..same.len() {
        let (earlier, [candidate, ..]) = same.split_at_mut(at) else { unreachable!("`at` is within the list") };
        let collides = |other: &&Candidate| {
            let is_distinct = || other.block == candidate.block && other.own != candidate.own;
            other.key(blocks) == candidate.key(blocks)
                && other.is_concurrent(candidate, blocks)
                && (is_distinct() || other.content.track.contradicts(&candidate.content.track))
        };

        if let Some(other) = earlier.iter().find(collides) {
            let ulid = &blocks[other.block].planned.block.meta.ulid;
            candidate.refuse(Flaw::Collision(format!("{} of block {ulid}, which has other values", other.own)));
        }
    }
}

/// Refuses a series of which an import of other blocks has stored other samples.
fn refuse_stored(same: &mut [Candidate], probes: &Probes, own_times: &OwnTimes) {
    let tracks = Vec::from_iter(same.iter().map(|candidate| &candidate.content.track));
    let labels = &same[0].labels;
    if let Some(ts) = probes.contradiction(labels, &tracks, own_times.of_series(labels)) {
        same.iter_mut().for_each(|candidate| candidate.refuse(Flaw::OtherImport(time(ts))));
    }
}

/// Refuses a series that another source has at the same time.
fn refuse_claimed(same: &mut [Candidate], blocks: &[OpenBlock<'_>], claims: &mut Claims, source: usize) {
    let lives: Spans = same.iter().filter_map(|candidate| candidate.wanted_life(blocks)).collect();
    let Some(life) = lives.joined_to(1).iter().next() else { return };
    if let Err(owner) = claims.claim(&same[0].labels, source, life) {
        let other = format!("{} of the blocks with the external labels {owner}", same[0].labels);
        same.iter_mut().for_each(|candidate| candidate.refuse(Flaw::Collision(other.clone())));
    }
}

/// Returns the input of the choice, and the position of each candidate's replica in it.
fn arrange(candidates: &[Candidate], context: &Context<'_>) -> (Vec<Member>, Vec<Replica>, Vec<usize>) {
    let series = Vec::from_iter(candidates.chunk_by(|a, b| a.labels == b.labels));
    let member = |same: &&[Candidate]| Member {
        is_declared_counter: has_counter_name(&same[0].labels) || same.iter().any(|it| it.content.has_native_counter),
        tail: context.tails.get(&same[0].labels.hash64()).copied(),
    };

    let mut keys = Vec::from_iter(candidates.iter().map(|candidate| candidate.key(context.blocks)));
    keys.sort_unstable();
    keys.dedup();
    let replica = |(resolution_ms, of_series, _, of_block): &ReplicaKey<'_>| Replica {
        id: of_series.hash64().rotate_left(1) ^ of_block.hash64(),
        resolution_ms: *resolution_ms,
        tracks: vec![Track::default(); series.len()],
    };
    let mut replicas = Vec::from_iter(keys.iter().map(replica));

    let mut places = Vec::new();
    for (at, same) in series.iter().enumerate() {
        for candidate in *same {
            let place = keys.partition_point(|key| *key < candidate.key(context.blocks));
            replicas[place].tracks[at].merge(&candidate.content.track);
            places.push(place);
        }
    }
    (series.iter().map(member).collect(), replicas, places)
}

/// Returns whether a release up to 0.2.0 has stored something of a candidate that this import would not.
fn contradicts_earlier(
    candidate: &Candidate,
    block: &OpenBlock<'_>,
    replicas: &[Replica],
    member: usize,
    choice: &Choice,
) -> bool {
    let track = &candidate.content.track;
    if block.earlier.is_empty() || !track.times().any(|ts| block.earlier.contains(ts)) {
        return false;
    }
    if labels_of_earlier_releases(&candidate.own, &block.planned.labels) != candidate.labels {
        return true;
    }

    let is_chosen = |ts: i64| {
        let has_sample =
            |replica: &Replica| replica.tracks[member].samples.binary_search_by_key(&ts, |it| it.ts).is_ok();
        replicas.iter().zip(&choice.kept).any(|(replica, kept)| kept.contains(ts) && has_sample(replica))
    };
    // Windows may be stored twice, unless the replicas disagree.
    let is_left = |ts: i64| choice.left.iter().any(|left| left.contains(ts));
    track.samples.iter().any(|sample| block.earlier.contains(sample.ts) && !is_chosen(sample.ts))
        || track
            .windows
            .iter()
            .any(|window| block.earlier.contains(window.span.start_ms) && is_left(window.span.start_ms))
}
