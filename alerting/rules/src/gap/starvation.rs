//! The scrapes that nodes have failed for lack of memory or CPU. Such a gap ends when its node says so, and not when that
//! falls silent: a node without CPU is late with its reports too, and one that dies leaves `up` at 0.

use std::collections::BTreeMap;

use pharos_model::TimestampMs;
use serde::{Deserialize, Serialize};

use super::times::{CATCH_UP_MS, DETECTION_MS, KEPT_MS, ONGOING_MS};
use super::{Cause, Gap};
use crate::inputs::Input;

/// Maximum number of starvations. Further targets count as down.
const STARVATIONS_MAX: usize = 1_000;

/// A target whose scrapes a node has failed since `since_ms`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StarvedTarget {
    pub tenant: String,
    pub job: String,
    pub instance: String,
    pub since_ms: TimestampMs,
    /// When the node stored a scrape again that was not starved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_ms: Option<TimestampMs>,
    /// When the sender last heard of it, if it only passes on what a node has reported that is now silent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub heard_ms: Option<TimestampMs>,
}

#[derive(Debug, Default)]
pub struct Starvations {
    /// The keys are the tenant, the job and the instance of a target, and the start of a starvation.
    all: BTreeMap<((String, String, String), TimestampMs), Starvation>,
}

#[derive(Clone, Copy, Debug)]
struct Starvation {
    /// When it has ended, or was last reported.
    to_ms: TimestampMs,
    has_ended: bool,
}

impl Starvations {
    pub fn record(&mut self, targets: &[StarvedTarget], now: TimestampMs) {
        // Times in the future are from before the clock was set back.
        self.all.retain(|_, it| (-DETECTION_MS..=KEPT_MS).contains(&(now - it.to_ms)));

        for StarvedTarget { tenant, job, instance, since_ms, until_ms, heard_ms } in targets.iter().cloned() {
            let key = ((tenant, job, instance), since_ms);
            if let Some(known) = self.all.get_mut(&key) {
                if heard_ms.is_none() {
                    known.update(until_ms.is_some(), now);
                }
                continue;
            }

            // A node reports only the last starvation of a target, so the end of an earlier one may never arrive.
            let earlier = self.all.range_mut((key.0.clone(), TimestampMs::MIN)..key.clone());
            earlier.for_each(|(_, it)| it.has_ended = true);

            let to_ms = until_ms.or(heard_ms).unwrap_or(now).min(now);
            if self.all.len() < STARVATIONS_MAX && now - to_ms <= KEPT_MS {
                self.all.insert(key, Starvation { to_ms, has_ended: until_ms.is_some() });
            }
        }
    }

    /// Returns the starvations that their nodes no longer report. A peer that has restarted would not know them, and those that
    /// have ended still bound the hold of later ones.
    pub fn orphaned(&self, now: TimestampMs) -> Vec<StarvedTarget> {
        let mut targets = Vec::new();
        for ((target, since_ms), starvation) in &self.all {
            if now - starvation.to_ms > ONGOING_MS {
                let (tenant, job, instance) = target.clone();
                let heard_ms = Some(starvation.to_ms);
                let until_ms = heard_ms.filter(|_| !starvation.is_open(now));
                targets.push(StarvedTarget { tenant, job, instance, since_ms: *since_ms, until_ms, heard_ms });
            }
        }
        targets
    }

    /// Takes the saved gaps. Those that were open lasted until this node stopped, which was after it had stored `newest_sample`.
    pub(super) fn restored(saved: &[Gap], newest_sample: Option<TimestampMs>) -> Self {
        let mut all = BTreeMap::new();
        for gap in saved {
            let Cause::FailedScrapes { tenant, job, instance } = gap.cause.clone() else { continue };
            let to_ms = newest_sample.filter(|_| gap.is_open).map_or(gap.to_ms, |at| at.max(gap.to_ms));
            all.insert(((tenant, job, instance), gap.from_ms), Starvation { to_ms, has_ended: !gap.is_open });
        }
        Self { all }
    }

    pub fn gaps(&self, now: TimestampMs) -> impl Iterator<Item = Gap> {
        self.all.iter().map(move |((target, since_ms), starvation)| {
            let (tenant, job, instance) = target.clone();
            let cause = Cause::FailedScrapes { tenant, job, instance };
            let is_open = starvation.is_open(now);
            Gap { is_open, ..Gap::closed(cause, starvation.to_ms.min(*since_ms), starvation.to_ms) }
        })
    }
}

impl Starvation {
    /// After a silence of [`CATCH_UP_MS`], another node has scraped the target.
    fn is_open(self, now: TimestampMs) -> bool {
        !self.has_ended && now - self.to_ms <= CATCH_UP_MS
    }

    /// The end counts from when it is first heard of, because the clock of its node may be behind.
    fn update(&mut self, has_ended: bool, now: TimestampMs) {
        if !has_ended || self.is_open(now) {
            self.to_ms = now;
        }
        self.has_ended = has_ended;
    }
}

/// Returns the job and the instance of the targets whose failed scrapes an evaluation of `input` at `at` must not trust, each
/// with its earliest such gap.
pub(crate) fn failed_targets<'a>(
    gaps: &'a [Gap],
    input: &Input,
    at: TimestampMs,
) -> BTreeMap<(&'a str, &'a str), &'a Gap> {
    let mut targets = BTreeMap::new();
    if gaps.iter().any(|gap| matches!(gap.cause, Cause::FailedScrapes { .. }) && gap.has_used_up_hold(input, at)) {
        return targets;
    }

    for gap in gaps {
        let Some(target) = gap.failed_target(input, at) else { continue };
        let earliest = targets.entry(target).or_insert(gap);
        if gap.from_ms < earliest.from_ms {
            *earliest = gap;
        }
    }
    targets
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inputs::of_expression;

    /// Takes the second of each report, and the seconds of the start and the end that it names.
    fn reported(reports: &[(i64, i64, Option<i64>)]) -> Starvations {
        let mut starvations = Starvations::default();
        for &(second, since, until) in reports {
            let [tenant, job, instance] = ["t", "j", "i"].map(String::from);
            let until_ms = until.map(|until| until * 1000);
            starvations.record(
                &[StarvedTarget { tenant, job, instance, since_ms: since * 1000, until_ms, heard_ms: None }],
                second * 1000,
            );
        }
        starvations
    }

    /// Returns the start, the end and whether it is open of each gap.
    fn gaps(starvations: &Starvations, second: i64) -> Vec<(i64, i64, bool)> {
        starvations.gaps(second * 1000).map(|gap| (gap.from_ms / 1000, gap.to_ms / 1000, gap.is_open)).collect()
    }

    #[test]
    fn the_silence_of_its_node_ends_a_starvation_only_once_another_has_had_time_to_scrape() {
        let starvations = reported(&[(101, 100, None), (110, 100, None)]);
        assert_eq!(gaps(&starvations, 230), [(100, 110, true)]);
        assert_eq!(gaps(&starvations, 231), [(100, 110, false)]);
    }

    #[test]
    fn peers_pass_on_the_starvation_of_a_silent_node_without_prolonging_it() {
        let mut witness = reported(&[(110, 100, None)]);
        assert!(witness.orphaned(112_000).is_empty());

        let mut restarted = Starvations::default();
        restarted.record(&witness.orphaned(150_000), 150_000);
        witness.record(&restarted.orphaned(200_000), 200_000);
        assert_eq!([gaps(&restarted, 200), gaps(&witness, 200)], [[(100, 110, true)]; 2]);
    }

    #[test]
    fn no_restart_forgets_a_starvation_that_has_ended() {
        let witness = reported(&[(101, 100, None), (160, 100, Some(160))]);
        let mut told = Starvations::default();
        told.record(&witness.orphaned(400_000), 400_000);
        let restored = Starvations::restored(&Vec::from_iter(witness.gaps(400_000)), Some(400_000));
        assert_eq!([gaps(&told, 400), gaps(&restored, 400)], [[(100, 160, false)]; 2]);
    }

    #[test]
    fn a_reported_end_counts_at_once_and_is_not_moved_by_its_repetitions() {
        let starvations = reported(&[(101, 100, None), (116, 100, Some(115)), (150, 100, Some(115))]);
        assert_eq!(gaps(&starvations, 150), [(100, 116, false)]);
        assert_eq!(gaps(&reported(&[(150, 100, Some(115))]), 150), [(100, 115, false)]);
    }

    #[test]
    fn a_later_starvation_ends_the_earlier_one_of_its_target() {
        let starvations = reported(&[(101, 100, None), (131, 130, None)]);
        assert_eq!(gaps(&starvations, 132), [(100, 101, false), (130, 131, true)]);
    }

    #[test]
    fn an_ended_starvation_is_in_the_ranges_that_read_it() {
        let starvations = reported(&[(101, 100, None), (160, 100, Some(160))]);
        let is_read = |expression, second: i64| {
            let gaps = Vec::from_iter(starvations.gaps(second * 1000));
            !failed_targets(&gaps, &of_expression(expression).unwrap()[0], second * 1000).is_empty()
        };
        assert!(!is_read("up == 0", 170));
        assert!(is_read("avg_over_time(up[2m]) < 0.9", 170));
        assert!(!is_read("avg_over_time(up[2m]) < 0.9", 290));
    }
}
