//! Changes of the cluster's [eras](pharos_model::schedule), which add partitions or spread targets. See
//! `docs/adr/0040-eras.md`.
//!
//! Invariants: eras are only appended, each has at least the partitions of the one in effect before its start, and all
//! of those partitions are placed. The start of the next era only moves forwards.

use std::sync::Arc;

use pharos_model::schedule::{ERAS_MAX, PARTITIONS_MAX};
use pharos_model::{Era, NodeId, Schedule, TimestampMs};
use serde::{Deserialize, Serialize};

use super::topology::{NextEra, PartitionPlacement, Topology};
use crate::generation::Generation;

/// Maximum number of spread targets in an era, and the maximum size of a tenant's name with a job and an instance.
pub const SPREAD_TARGETS_MAX: usize = 64;
const SPREAD_TARGET_BYTES_MAX: usize = 512;

/// A step towards the era `number`. Each is safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EraChange {
    /// Requests the era. Its new partitions start on `founders`, which take turns.
    Plan {
        number: usize,
        era: Era,
        is_exact: bool,
        founders: Vec<NodeId>,
    },
    Postpone {
        number: usize,
        from_ms: TimestampMs,
    },
    /// Records the fences. `restarts` is [`Topology::restarts`] from before they were set.
    Fence {
        number: usize,
        from_ms: TimestampMs,
        restarts: u64,
    },
    Activate {
        number: usize,
        from_ms: TimestampMs,
    },
    /// Cancels the era `number`. If it is being prepared, it becomes one that changes nothing. If it is the newest
    /// change, an era that makes it void is prepared.
    Cancel {
        number: usize,
    },
    /// Adds the eras of a backup that the metadata lacks. Their partitions start on `founder`.
    Restore {
        eras: Arc<[Era]>,
        founder: NodeId,
    },
}

impl Topology {
    pub fn schedule(&self) -> Schedule {
        Schedule::new(self.cluster.as_ref().map_or(0, |cluster| cluster.partitions), Arc::clone(&self.eras))
    }

    /// Returns the number of partitions that can have samples. Those of the next era are placed, but not counted.
    pub fn partitions_in_use(&self) -> u16 {
        let founding = || self.cluster.as_ref().map_or(0, |cluster| cluster.partitions);
        self.eras.iter().map(|era| era.partitions).max().unwrap_or_else(founding)
    }

    /// Returns the newest era that is active.
    pub fn newest_era(&self) -> Era {
        self.schedule().era(self.eras.len())
    }

    /// Returns whether the next era makes the newest change void.
    pub fn is_voiding(&self) -> bool {
        self.next_era.as_ref().is_some_and(|next| self.schedule().cancellation().as_ref() == Some(&next.era))
    }

    /// Returns whether the next era only takes the place of one that was cancelled while it was being prepared.
    pub fn has_placeholder(&self) -> bool {
        self.next_era.as_ref().is_some_and(|next| next.era.has_layout_of(&self.newest_era()))
    }

    /// Returns a number that rises whenever a partition is restarted, which may lose its fence.
    pub fn restarts(&self) -> u64 {
        self.placement.iter().map(|placed| u64::from(placed.generation.0)).sum()
    }

    pub(super) fn change_eras(&mut self, change: EraChange) -> Result<(), String> {
        match change {
            EraChange::Plan { number, era, is_exact, founders } => self.plan_era(number, era, is_exact, &founders),
            EraChange::Cancel { number } => self.cancel_era(number),
            EraChange::Postpone { number, from_ms } => {
                // A change cannot be cancelled from a later time on, so the cancellation is given up.
                if self.is_voiding() {
                    self.abandon_next_era(number)?;
                }

                let next = self.next_era_mut(number)?;
                if from_ms > next.era.from_ms {
                    (next.era.from_ms, next.is_fenced) = (from_ms, false);
                }
                next.is_exact = false;
                Ok(())
            }
            EraChange::Fence { number, from_ms, restarts } => {
                let is_current = restarts == self.restarts();
                let next = self.next_era_mut(number)?;
                if !is_current || from_ms != next.era.from_ms {
                    return Err("the fences are outdated".to_owned());
                }
                next.is_fenced = true;
                Ok(())
            }
            EraChange::Activate { number, .. } if number <= self.eras.len() => Ok(()),
            EraChange::Activate { number, from_ms } => {
                let next = self.next_era_mut(number)?.clone();
                if !next.is_fenced || from_ms != next.era.from_ms {
                    return Err("the fences are outdated".to_owned());
                }
                self.set_eras(self.eras.iter().cloned().chain([next.era]).collect());
                Ok(())
            }
            EraChange::Restore { eras, .. } if eras.len() <= self.eras.len() => Ok(()),
            EraChange::Restore { eras, founder } => {
                if !eras.starts_with(&self.eras) {
                    return Err("the backup has other eras than the cluster".to_owned());
                }
                check(self.cluster.as_ref().map_or(0, |cluster| cluster.partitions), eras.iter())?;
                self.add_partitions(eras.iter().map(|era| era.partitions).max().unwrap_or(0), &[founder])?;
                self.set_eras(eras);
                Ok(())
            }
        }
    }

    /// Validates the eras of a topology that was read from a checkpoint.
    pub(super) fn check_eras(&self) -> Result<(), String> {
        let all = || self.eras.iter().chain(self.next_era.as_ref().map(|next| &next.era));
        check(self.cluster.as_ref().map_or(0, |cluster| cluster.partitions), all())?;
        match all().find(|era| usize::from(era.partitions) > self.placement.len()) {
            Some(era) => Err(format!("{} placements of {} partitions", self.placement.len(), era.partitions)),
            None => Ok(()),
        }
    }

    fn plan_era(&mut self, number: usize, era: Era, is_exact: bool, founders: &[NodeId]) -> Result<(), String> {
        let planned = self.eras.iter().chain(self.next_era.as_ref().map(|next| &next.era)).nth(number.wrapping_sub(1));
        if planned.is_some_and(|planned| planned.has_layout_of(&era)) {
            return Ok(());
        }
        if number != self.eras.len() + 1 || self.next_era.is_some() {
            return Err("another change of the partitions is in progress: try again when it has finished".to_owned());
        }
        let schedule = self.schedule();
        if era.from_ms <= schedule.times_of(schedule.newest_change()).start_ms {
            return Err("the change must start after the previous change".to_owned());
        }
        self.set_next_era(era, is_exact, founders)
    }

    fn cancel_era(&mut self, number: usize) -> Result<(), String> {
        let schedule = self.schedule();
        if self.is_voiding() || self.has_placeholder() {
            return Ok(());
        }
        if self.next_era.is_some() {
            return self.abandon_next_era(number);
        }
        match schedule.cancellation() {
            Some(era) if number == schedule.newest_change() => self.set_next_era(era, true, &[]),
            _ if number < schedule.newest_change() => Err("another change was requested meanwhile".to_owned()),
            _ => Ok(()),
        }
    }

    /// Fences cannot be lifted, but they let routers pass that know the next era. That era therefore stays, with the
    /// current layout. Its start moves, which rejects the delayed steps of its former preparation.
    fn abandon_next_era(&mut self, number: usize) -> Result<(), String> {
        let current = self.newest_era();
        let next = self.next_era_mut(number)?;
        let era = Era { from_ms: next.era.from_ms.saturating_add(1), ..current };
        *next = NextEra { era, is_exact: true, is_fenced: false };
        self.next_revision();
        Ok(())
    }

    fn set_next_era(&mut self, era: Era, is_exact: bool, founders: &[NodeId]) -> Result<(), String> {
        check(self.cluster.as_ref().map_or(0, |cluster| cluster.partitions), self.eras.iter().chain([&era]))?;
        self.add_partitions(era.partitions, founders)?;
        self.next_era = Some(NextEra { era, is_exact, is_fenced: false });
        self.next_revision();
        Ok(())
    }

    fn next_era_mut(&mut self, number: usize) -> Result<&mut NextEra, String> {
        let is_next = number == self.eras.len() + 1;
        self.next_era.as_mut().filter(|_| is_next).ok_or_else(|| format!("era {number} is not being prepared"))
    }

    fn set_eras(&mut self, eras: Arc<[Era]>) {
        (self.eras, self.next_era) = (eras, None);
        self.next_revision();
    }

    /// Places the missing partitions. A node creates a group in the same way as it restarts a lost one, so they start in
    /// the second generation.
    fn add_partitions(&mut self, count: u16, founders: &[NodeId]) -> Result<(), String> {
        let missing = usize::from(count).saturating_sub(self.placement.len());
        if missing > 0 && (founders.is_empty() || !founders.iter().all(|node| self.may_hold_replicas(*node))) {
            return Err("the new partitions need nodes that can hold replicas".to_owned());
        }
        let revision = self.next_revision();
        let placed = |node: &NodeId| PartitionPlacement {
            epoch: 1,
            revision,
            replicas: vec![*node],
            replica_move: None,
            generation: Generation(1),
        };
        self.placement.extend(founders.iter().cycle().take(missing).map(placed));
        Ok(())
    }
}

/// Checks the eras that follow the first one, which has `founding` partitions.
fn check<'a>(founding: u16, eras: impl Iterator<Item = &'a Era>) -> Result<(), String> {
    let eras = Vec::from_iter(eras);
    for (number, era) in (1..).zip(&eras) {
        let before = eras[..number - 1].iter().rfind(|earlier| earlier.from_ms < era.from_ms);
        let partitions = before.map_or(founding, |before| before.partitions);
        let targets = || era.spread.iter().flat_map(|(tenant, targets)| targets.iter().map(move |it| (tenant, it)));
        let bytes =
            targets().map(|(tenant, it)| tenant.len() + it.job.len() + it.instance.as_ref().map_or(0, String::len));

        if number >= ERAS_MAX {
            return Err(format!("the cluster has reached the limit of {} changes of its partitions", ERAS_MAX - 1));
        } else if !(partitions..=PARTITIONS_MAX).contains(&era.partitions) {
            return Err(format!("the number of partitions must be between {partitions} and {PARTITIONS_MAX}"));
        } else if era.from_ms == TimestampMs::MIN {
            return Err("the change must start after the first era".to_owned());
        } else if targets().count() > SPREAD_TARGETS_MAX {
            return Err(format!("at most {SPREAD_TARGETS_MAX} targets or jobs can be spread"));
        } else if bytes.max() > Some(SPREAD_TARGET_BYTES_MAX) {
            return Err(format!("the tenant, job and instance of a target exceed {SPREAD_TARGET_BYTES_MAX} bytes"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
