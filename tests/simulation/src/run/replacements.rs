//! Replaces the samples of an earlier write, as a backfill does, while a machine may crash.

use std::collections::BTreeMap;
use std::time::Duration;

use pharos_maintenance::replacement::ReplaceFailure;
use pharos_model::causes::with_causes;
use pharos_model::{Matcher, PartitionId, TimeRange};
use pharos_storage::record::{NewValue, ReplacedSeries};
use tokio::time::sleep;

use super::old_disks::DiskCopies;
use super::writes::{Write, labels};
use super::{Run, TimedCrash, tenant_id};
use crate::cluster::{Violation, retry, within};
use crate::model::Key;
use crate::plan::TENANTS;
use crate::process::Server;

/// Time for a request to get as far as it can, and for its commands to reach all disks.
const SETTLE_TIME: Duration = Duration::from_secs(1);

impl Run {
    pub(super) async fn replace_samples(&mut self, back: usize, crash: Option<TimedCrash>) -> Result<(), Violation> {
        let Some(write) = self.senders.earlier(back) else { return Ok(()) };
        let server = self.server_with_store().await?;
        let changes = self.choose_changes(write);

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

    /// The copies have the mark of the deletion, but not the replacement that was recorded before it (D4).
    pub(super) async fn copy_disks_during_replacement(&mut self, back: usize) -> Result<(), Violation> {
        let Some(write) = self.senders.earlier(back) else { return Ok(()) };
        self.cluster.heal_fully().await?;
        let servers = self.cluster.servers()?;
        let changes = self.choose_changes(write);

        let tenant = tenant_id(write.sender.tenant);
        let mut locks = Vec::new();
        for local in servers.iter().map(|server| &server.node.admin().local) {
            for partition in (0..local.cluster.partitions()).map(PartitionId) {
                locks.push(local.catalogs.get(partition).begin_change(&tenant).await);
            }
        }

        let copying = async {
            sleep(SETTLE_TIME).await;
            let other = tenant_id((write.sender.tenant + 1) % TENANTS.len());
            let matchers = [Matcher::equal("job", "none")];
            let deleted = servers[0].node.admin().delete_series(&other, &matchers, TimeRange::ALL).await;
            sleep(SETTLE_TIME).await;
            let disks = self.cluster.copy_disks();
            drop(locks);
            deleted.map(|()| disks).map_err(|error| with_causes(&error))
        };
        let (replaced, disks) = tokio::join!(within("a replacement", send(&servers[0], &changes)), copying);
        replaced?.map_err(|error| error.to_string())?;

        changes.keys().for_each(|key| self.model.end_replacement(*key));
        self.disk_copies = Some(DiskCopies { disks: disks?, lack_change: true });
        Ok(())
    }

    /// Gives the series of two instances new values, and removes every second sample of one of them.
    fn choose_changes(&mut self, Write { sender, range }: Write) -> BTreeMap<Key, Option<u64>> {
        let value = self.senders.new_value();
        let keys = self.model.replaceable(|key| key.sender == sender && key.instance < 2 && range.contains(key.ts));
        let is_removed = |at: usize, key: &Key| key.instance == 1 && at.is_multiple_of(2);
        let changes: BTreeMap<Key, Option<u64>> =
            keys.iter().enumerate().map(|(at, key)| (*key, (!is_removed(at, key)).then_some(value))).collect();
        changes.iter().for_each(|(key, value)| self.model.begin_replacement(*key, *value));
        changes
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
