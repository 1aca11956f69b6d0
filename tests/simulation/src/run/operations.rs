//! What an operator does to a working cluster: deletions, changes of tenants and of the partitions.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use pharos_maintenance::eras::{EraError, EraRequest, Reshape};
use pharos_model::causes::with_causes;
use pharos_model::{Clock, Matcher, SpreadTarget};
use pharos_write::tenant_limits::LIMITS_DOCUMENT;
use tokio::time::sleep;

use super::writes::Write;
use super::{Run, tenant_id};
use crate::cluster::{Violation, retry, until};
use crate::model::{Key, hour_end_ms};
use crate::plan::{Sender, TENANTS};
use crate::process::Server;

/// The tenant that can be deleted and sharded.
pub(super) const SHOP: usize = 1;
const CANCELLATIONS_MAX: usize = 3;

impl Run {
    pub(super) async fn delete(&mut self, back: usize, is_one_series: bool) -> Result<(), Violation> {
        let Some(Write { sender, range }) = self.senders.earlier(back) else { return Ok(()) };
        let server = self.server_with_store().await?;
        let tenant = tenant_id(sender.tenant);
        let mut matchers = vec![Matcher::equal("job", sender.job.to_string())];
        matchers.extend(is_one_series.then(|| Matcher::equal("instance", "0")));
        let delete = async || server.node.admin().delete_series(&tenant, &matchers, range).await;
        retry("a deletion", async || delete().await.map_err(|error| with_causes(&error))).await?;
        let is_matched = |key: &Key| key.sender == sender && (key.instance == 0 || !is_one_series);
        self.model.delete(|key| is_matched(key) && range.contains(key.ts));
        let hours = hour_end_ms(range.start_ms)..=hour_end_ms(range.end_ms);
        self.model.note_deletion_in_hour(|key| is_matched(key) && hours.contains(&hour_end_ms(key.ts)));
        Ok(())
    }

    pub(super) async fn delete_tenant(&mut self) -> Result<(), Violation> {
        let server = self.begin_tenant_deletion().await?;
        self.await_tenant_deletion(&server).await
    }

    pub(super) async fn begin_tenant_deletion(&mut self) -> Result<Arc<Server>, Violation> {
        let server = self.server_with_store().await?;
        let tenant = tenant_id(SHOP);
        let delete = async || server.node.admin().delete_tenant(&tenant).await.map_err(|error| with_causes(&error));
        retry("the deletion of a tenant", delete).await?;
        Ok(server)
    }

    pub(super) async fn await_tenant_deletion(&mut self, server: &Server) -> Result<(), Violation> {
        let tenant = tenant_id(SHOP);
        let is_finished = async || {
            let deletions = server.node.meta().read_deletions().await;
            Ok(deletions.is_ok_and(|deletions| !deletions.is_deleting(tenant.as_str())))
        };
        until("the tenant is deleted", is_finished).await?;
        self.model.delete(|key| key.sender.tenant == SHOP);
        Ok(())
    }

    pub(super) async fn set_shard_size(&mut self, size: u16) -> Result<(), Violation> {
        let server = self.server_with_store().await?;
        let limits = format!("tenants: {{{}: {{ingestion_tenant_shard_size: {size}}}}}", TENANTS[SHOP]);
        self.push_document(&server, LIMITS_DOCUMENT, &limits).await
    }

    pub(super) async fn push_document(&self, server: &Server, name: &str, text: &str) -> Result<(), Violation> {
        let meta = server.node.meta();
        let now_ms = self.cluster.world.clock.now_ms();
        let push = async || {
            let documents = meta.read_documents().await.map_err(|error| with_causes(&error))?;
            let version = documents.get(name).map_or(0, |document| document.current().version);
            meta.put_document(name, version, text.to_owned(), now_ms).await.map_err(|error| with_causes(&error))
        };
        retry(&format!("a push of {name}"), push).await.map(drop)
    }

    pub(super) async fn grow(&mut self, added: u16) -> Result<(), Violation> {
        let (server, era) = self.request_growth(added).await?;
        until_active(&server, era).await
    }

    pub(super) async fn spread(&mut self, Sender { tenant, job }: Sender) -> Result<(), Violation> {
        let target = SpreadTarget { job: job.to_string(), instance: None };
        let (server, era) = self.request_era(Reshape::Spread { tenant: tenant_id(tenant), target }).await?;
        until_active(&server, era).await
    }

    /// No sample uses the new partitions, so the cancellation must succeed (I2).
    pub(super) async fn grow_and_cancel(&mut self, added: u16, after_ms: u64) -> Result<(), Violation> {
        let (server, era) = self.request_growth(added).await?;
        sleep(Duration::from_millis(after_ms)).await;
        // The start is past, so any failure ends an attempt.
        for _ in 0..CANCELLATIONS_MAX {
            self.cancel_era().await?;
            let read = async || server.node.meta().read_topology().await.map_err(|error| with_causes(&error));
            if retry("a read of the topology", read).await?.schedule().newest_change() < era {
                return Ok(());
            }
        }
        Err("a growth without samples cannot be cancelled".to_owned())
    }

    pub(super) async fn cancel_era(&mut self) -> Result<(), Violation> {
        let server = self.cluster.heal().await?;
        let cancel = async || match server.node.eras().cancel().await {
            Ok((era, _)) => Ok(era),
            Err(EraError::NothingToCancel | EraError::InEffect) => Ok(0),
            Err(error) => Err(with_causes(&error)),
        };
        until_active(&server, retry("a cancellation", cancel).await?).await
    }

    async fn request_growth(&mut self, added: u16) -> Result<(Arc<Server>, usize), Violation> {
        let server = self.cluster.heal().await?;
        // The local metadata of a node that has just started may be behind.
        let read = async || server.node.meta().read_topology().await.map_err(|error| with_causes(&error));
        let partitions = retry("a read of the topology", read).await?.schedule().partitions() + added;
        self.request_era(Reshape::Grow { partitions }).await
    }

    /// Requests an era at the first block boundary after all samples and all earlier changes.
    async fn request_era(&mut self, change: Reshape) -> Result<(Arc<Server>, usize), Violation> {
        let server = self.cluster.heal().await?;
        let request = async || {
            let schedule = server.node.meta().read_topology().await.map_err(|error| with_causes(&error))?.schedule();
            let after_ms = self.senders.newest_ms().max(schedule.times_of(schedule.newest_change()).start_ms);
            let request = EraRequest { changes: vec![change.clone()], from_ms: Some(after_ms + 1), force: true };
            server.node.eras().request(&request).await.map_err(|error| with_causes(&error))
        };
        let era = retry("a request for an era", request).await?;
        Ok((server, era))
    }

    /// Waits until the leader of each partition reports that nothing is unshipped, and takes it at its word.
    pub(super) async fn ship(&mut self) -> Result<(), Violation> {
        let server = self.server_with_store().await?;
        let is_shipped = async || {
            let reports = server.node.admin().shipping().await.merged;
            let partitions = reports.iter().flat_map(|(_, report)| &report.partitions);
            let reported: BTreeSet<u16> = partitions.clone().map(|it| it.partition).collect();
            let are_all = (0..server.node.meta().schedule().partitions()).all(|id| reported.contains(&id));
            Ok(are_all && partitions.into_iter().all(|it| it.unshipped_age_seconds == 0.0 && it.error.is_none()))
        };
        until("everything is shipped", is_shipped).await?;
        self.model.mark_shipped();
        Ok(())
    }

    /// Returns a server for a request that needs the store. A machine that is impaired stays so, if there are others.
    pub(super) async fn server_with_store(&mut self) -> Result<Arc<Server>, Violation> {
        self.cluster.set_store_down(false);
        match self.cluster.any_server()? {
            Some(server) => Ok(server),
            None => self.cluster.heal().await,
        }
    }
}

async fn until_active(server: &Server, era: usize) -> Result<(), Violation> {
    until("the era is active", async || Ok(server.node.meta().schedule().newest_era() >= era)).await
}
