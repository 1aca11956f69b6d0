//! A node of protocol version 7. It writes claims of format 1, which a log may still have to apply.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::sync::Arc;

use futures::FutureExt;
use pharos_model::TenantId;

use super::{Fate, MemoryLog};
use crate::ha::elections::Record;
use crate::ha::pair::{Claim, Pair};
use crate::ha::tracker::{COMMIT_TIMEOUT, commit};

const FAILOVER_TIMEOUT_MS: u64 = 30_000;
/// The elected replica renews its slice once a sample is this close to its end.
const RENEWAL_MARGIN_MS: i64 = 10_000;
const CACHE_LIFETIME_MS: i64 = 60_000;

pub(super) struct OldNode {
    log: Arc<MemoryLog>,
    now_ms: Cell<i64>,
    /// The pairs that the log has returned, each with the time at which it expires.
    cache: RefCell<HashMap<String, (Pair, i64)>>,
}

impl OldNode {
    pub(super) fn new(log: &Arc<MemoryLog>, now_ms: i64) -> Self {
        Self { log: log.clone(), now_ms: Cell::new(now_ms), cache: RefCell::default() }
    }

    pub(super) fn after(&self, ms: i64) -> &Self {
        self.now_ms.set(self.now_ms.get() + ms);
        self
    }

    pub(super) fn send(&self, cluster: &str, replica: &str, ts: i64) -> Fate {
        let claim = Claim {
            cluster: cluster.to_owned(),
            replica: replica.to_owned(),
            newest_ms: ts,
            now_ms: self.now_ms.get(),
            failover_timeout_ms: FAILOVER_TIMEOUT_MS,
            clusters_max: 2,
            report: None,
        };

        let cached = self.cache.borrow().get(cluster).cloned();
        match cached.filter(|(pair, expires_ms)| claim.now_ms < *expires_ms && pair.covers(ts)) {
            Some((pair, _)) if pair.current.replica == replica && ts + RENEWAL_MARGIN_MS >= pair.current.until_ms => {
                self.ask_log(&claim).unwrap_or_else(|| fate(&pair, &claim))
            }
            Some((pair, _)) => fate(&pair, &claim),
            None => self.ask_log(&claim).unwrap_or(Fate::Retried),
        }
    }

    /// Returns `None` if the log does not respond.
    fn ask_log(&self, claim: &Claim) -> Option<Fate> {
        let tenant = TenantId::anonymous();
        let record = Record { tenant: tenant.to_string(), claim: Some(claim.clone()), sources: None };
        let mut response = commit(&*self.log, &tenant, &record, COMMIT_TIMEOUT).now_or_never().unwrap().ok()?;
        if response.refusal.is_some() {
            return Some(Fate::Refused);
        }

        let pair = response.pairs.remove(&claim.cluster).unwrap();
        let decided = fate(&pair, claim);
        self.cache.borrow_mut().insert(claim.cluster.clone(), (pair, claim.now_ms + CACHE_LIFETIME_MS));
        Some(decided)
    }
}

fn fate(pair: &Pair, claim: &Claim) -> Fate {
    if !pair.covers(claim.newest_ms) {
        Fate::Retried
    } else if pair.is_owner(&claim.replica, claim.newest_ms) {
        Fate::Kept
    } else {
        Fate::Dropped
    }
}
