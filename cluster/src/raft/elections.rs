//! The timers of a replica's elections: when it campaigns, and for how long it refuses other candidates.
//!
//! Openraft's own timers are turned off. They derive from one lease, after which a leader would also refuse writes, and
//! the core of a [resting group](crate::heartbeats) sees nothing that renews it. Safety does not depend on any timer here.

use std::sync::Arc;
use std::time::Duration;

use openraft::Instant;
use openraft::errors::Fatal;
use openraft::raft::{VoteRequest, VoteResponse};
use parking_lot::Mutex;
use pharos_watch::Latest;
use tokio::sync::watch;
use tokio::time::sleep;

use super::{LogId, Raft, RaftTimes, TypeConfig, Vote};

/// The longest Raft log that a voter has reported since this replica last campaigned.
#[derive(Debug, Default)]
pub(crate) struct LongestLog(Mutex<Option<LogId>>);

impl LongestLog {
    pub(super) fn record(&self, last: Option<LogId>) {
        let mut longest = self.0.lock();
        *longest = last.max(*longest);
    }
}

/// What the Raft core knows about its vote.
#[derive(Clone, Copy, Debug)]
struct Standing {
    vote: Vote,
    /// The time since the vote was cast, or since its leader was last heard.
    age: Duration,
    last: Option<LogId>,
    is_leader: bool,
    is_sole_voter: bool,
}

impl Standing {
    /// Asks the core, so that the messages in its queue count and a core that waits for its disk starts no election.
    async fn of(raft: &Raft) -> Result<Self, Fatal<TypeConfig>> {
        let own = *raft.node_id();
        raft.with_raft_state(move |state| Self {
            vote: *state.vote_ref(),
            age: state.vote_last_modified().map_or(Duration::MAX, |modified| modified.elapsed()),
            last: state.log_ids.last().copied(),
            is_leader: state.server_state.is_leader(),
            is_sole_voter: state.membership_state.effective().voter_ids().eq([own]),
        })
        .await
    }

    /// Returns for how long after its last contact a leader is protected from other candidates.
    fn lease(&self, times: RaftTimes) -> Duration {
        if self.vote.committed { times.election_max } else { Duration::ZERO }
    }

    /// Returns the time until this replica campaigns, if nothing happens meanwhile.
    fn campaign_in(&self, timeout: Duration, longest_log: Option<LogId>, times: RaftTimes) -> Duration {
        if self.is_sole_voter {
            return Duration::ZERO;
        }

        // A candidate that cannot win must not keep raising the term above that of one that can.
        let precedence = if longest_log > self.last { 2 * times.election_max } else { Duration::ZERO };
        (self.lease(times) + timeout + precedence).saturating_sub(self.age)
    }
}

/// Starts the elections of one replica.
pub(crate) struct ElectionTimer {
    pub raft: Raft,
    pub times: RaftTimes,
    /// Whether [`crate::group_monitor`] allows an election.
    pub is_allowed: watch::Receiver<bool>,
    pub longest_log: Arc<LongestLog>,
    pub random: fastrand::Rng,
}

impl ElectionTimer {
    /// Runs until the group or its Raft core has stopped.
    pub(crate) async fn run(mut self) {
        while self.is_allowed.wait_for(|is_allowed| *is_allowed).await.is_ok() {
            // All nodes allow elections at the same moments, but their replicas should not campaign together.
            sleep((self.times.heartbeat / 2).mul_f64(self.random.f64())).await;
            if self.campaign_while_allowed().await.is_err() {
                return;
            }
        }
    }

    async fn campaign_while_allowed(&mut self) -> Result<(), Fatal<TypeConfig>> {
        let mut timeout = self.times.random_election_timeout(&mut self.random);
        loop {
            let standing = Standing::of(&self.raft).await?;
            if !self.is_allowed.latest() {
                return Ok(());
            }

            let left = standing.campaign_in(timeout, *self.longest_log.0.lock(), self.times);
            if left.is_zero() && !standing.is_leader {
                *self.longest_log.0.lock() = None;
                self.raft.trigger().elect(false).await?;
                timeout = self.times.random_election_timeout(&mut self.random);
            }
            sleep(if left.is_zero() { timeout } else { left }).await;
        }
    }
}

/// Passes a request for a vote to the Raft core, which refuses it during the lease of a leader.
pub(crate) async fn handle_vote(
    raft: &Raft,
    mut request: VoteRequest<TypeConfig>,
    times: RaftTimes,
) -> Result<VoteResponse<TypeConfig>, Fatal<TypeConfig>> {
    let standing = Standing::of(raft).await?;

    // The core's own lease never ends, but it makes an exception for a candidate that its leader has chosen.
    request.leadership_transfer_from = (standing.age >= standing.lease(times)).then_some(standing.vote);
    raft.vote(request).await.map_err(|error| error.into_fatal().expect("a vote has no other errors"))
}

#[cfg(test)]
mod tests {
    use pharos_model::NodeId;

    use super::*;
    use crate::raft::LeaderId;

    #[test]
    fn a_replica_campaigns_after_the_lease_and_its_timeout_and_later_if_it_cannot_win() {
        let ms = Duration::from_millis;
        let log = |index| Some(LogId::new(LeaderId { term: 1, node_id: NodeId(1) }, index));
        let follower = Standing {
            vote: Vote::new_committed(1, NodeId(1)),
            age: ms(200),
            last: log(5),
            is_leader: false,
            is_sole_voter: false,
        };
        let candidate = Standing { vote: Vote::new(2, NodeId(2)), ..follower };

        for (standing, longest_log, expected_ms) in [
            (follower, None, 2_300),
            (Standing { age: ms(2_500), ..follower }, None, 0),
            (Standing { is_sole_voter: true, ..follower }, None, 0),
            (candidate, log(5), 800),
            (candidate, log(6), 3_800),
        ] {
            let left = standing.campaign_in(ms(1_000), longest_log, RaftTimes::DEFAULT);
            assert_eq!(left, ms(expected_ms), "{standing:?}");
        }
    }
}
