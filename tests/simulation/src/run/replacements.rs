//! Replaces the samples of an earlier write, as a backfill does, while a machine may crash.

use std::collections::BTreeMap;

use pharos_maintenance::replacement::ReplaceFailure;
use pharos_storage::record::{NewValue, ReplacedSeries};
use tokio::time::sleep;

use super::writes::{Write, labels};
use super::{Run, TimedCrash, tenant_id};
use crate::cluster::{Violation, retry, within};
use crate::model::Key;
use crate::process::Server;

impl Run {
    /// Gives the series of two instances new values, and removes every second sample of one of them.
    pub(super) async fn replace_samples(&mut self, back: usize, crash: Option<TimedCrash>) -> Result<(), Violation> {
        let Some(Write { sender, range }) = self.senders.earlier(back) else { return Ok(()) };
        let server = self.server_with_store().await?;
        let value = self.senders.new_value();
        let keys = self.model.replaceable(|key| key.sender == sender && key.instance < 2 && range.contains(key.ts));
        let is_removed = |at: usize, key: &Key| key.instance == 1 && at.is_multiple_of(2);
        let changes: BTreeMap<Key, Option<u64>> =
            keys.iter().enumerate().map(|(at, key)| (*key, (!is_removed(at, key)).then_some(value))).collect();
        changes.iter().for_each(|(key, value)| self.model.begin_replacement(*key, *value));

        if let Some((crash, delay)) = crash {
            let crashing = async {
                sleep(delay).await;
                self.cluster.crash(crash);
            };
            let (attempt, ()) = tokio::join!(within("a replacement", send(&server, &changes)), crashing);
            drop(attempt?);
            // A job that is canceled now stays like this.
            self.check_any().await?;
        }

        let server = self.server_with_store().await?;
        let attempt = async || match send(&server, &changes).await {
            Ok(()) => Ok(true),
            Err(ReplaceFailure::Refused(_)) => Ok(false),
            Err(ReplaceFailure::Unavailable(reason)) => Err(reason),
        };
        let is_done = retry("a replacement", attempt).await?;
        self.allow_expiry(&server);
        if is_done {
            changes.keys().for_each(|key| self.model.end_replacement(*key));
        } else if self.cluster.long_term.is_none() {
            return Err("a replacement was refused, although no downsampled data outlives its raw samples".to_owned());
        }
        Ok(())
    }
}

async fn send(server: &Server, changes: &BTreeMap<Key, Option<u64>>) -> Result<(), ReplaceFailure> {
    let Some((first, _)) = changes.first_key_value() else { return Ok(()) };
    let mut series = BTreeMap::<_, Vec<_>>::new();
    for (key, value) in changes {
        let value = value.map_or(NewValue::Removed, |value| NewValue::Float((value as f64).to_bits()));
        series.entry(labels(key)).or_default().push((key.ts, value));
    }

    let series = series.into_iter().map(|(labels, samples)| ReplacedSeries { labels, samples }).collect();
    server.node.admin().replace_samples(&tenant_id(first.sender.tenant), series).await
}
