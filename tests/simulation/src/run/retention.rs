//! Changes of the retention, and what they may and must delete (D8).

use std::time::Duration;

use pharos_maintenance::retention::{RetentionError, Verdict};
use pharos_maintenance::retention_rules::{RETENTION_DOCUMENT, awaited_documents};
use pharos_model::causes::with_causes;
use pharos_model::{Clock, duration};
use pharos_watch::Latest;

use super::{Run, tenant_id};
use crate::cluster::{RETENTION_NOTICE, Violation, retry, until};
use crate::host::BEGAN_MS;
use crate::model::HOUR_MS;
use crate::plan::{LongTerm, RetentionChange, Settings, TENANTS};
use crate::process::Server;

/// What the cluster has promised to keep.
pub(super) struct Promise {
    /// No younger sample may be deleted.
    hours: u16,
    /// The earliest time at which a shorter retention may have been announced.
    shortened_at: Option<Duration>,
    is_cancelled: bool,
    /// A cancellation may come back with a restore, and then waits for a confirmation.
    was_ever_cancelled: bool,
}

impl Promise {
    pub(super) fn new(hours: u16) -> Self {
        Self { hours, shortened_at: None, is_cancelled: false, was_ever_cancelled: false }
    }
}

impl Run {
    pub(super) async fn change_retention(
        &mut self,
        retention_hours: u16,
        by: RetentionChange,
    ) -> Result<(), Violation> {
        let machines = self.cluster.machines.len();
        let changed =
            |run: &Self, machine: usize| Settings { retention_hours, ..run.cluster.machines[machine].settings };
        match by {
            RetentionChange::Restarts => {
                for machine in 0..machines {
                    self.restart(machine, changed(self, machine)).await?;
                }
            }
            RetentionChange::Join { .. } if machines == 1 => {}
            RetentionChange::Join { machine } => {
                self.spare(machine).await?;
                self.set_settings(machine, changed(self, machine));
                self.replace(machine).await?;
            }
            RetentionChange::Restore => {
                for machine in 0..machines {
                    self.set_settings(machine, changed(self, machine));
                }
                self.restore(None).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn restart(&mut self, machine: usize, settings: Settings) -> Result<(), Violation> {
        self.spare(machine).await?;
        self.cluster.stop(machine).await?;
        self.set_settings(machine, settings);
        self.cluster.heal().await.map(drop)
    }

    pub(super) async fn resolve_retention(&mut self, verdict: Verdict) -> Result<(), Violation> {
        let server = self.cluster.heal().await?;
        let was_announced = retry("a verdict on the retention", async || resolve(&server, verdict).await).await?;
        match verdict {
            // An attempt without a response may have confirmed it too.
            Verdict::Confirm => self.shorten(),
            Verdict::Cancel => {
                self.allow_expiry(&server);
                self.promise.is_cancelled |= was_announced && self.promise.shortened_at.is_some();
                self.promise.was_ever_cancelled = true;
            }
        }
        Ok(())
    }

    /// A restore or a recovery starts the notice again, and may have lost a cancellation.
    pub(super) fn restart_notice(&mut self) {
        self.end_notice_if_due();
        let now = self.cluster.world.clock.monotonic();
        (self.promise.shortened_at, self.promise.is_cancelled) = (self.promise.shortened_at.map(|_| now), false);
    }

    /// Tells the model which samples may have expired by now.
    pub(super) fn allow_expiry_by_time(&mut self) {
        self.end_notice_if_due();
        // A change that deletes nothing needs no notice.
        if !self.model.requires_any_before(BEGAN_MS) {
            self.shorten();
        }
        let until_ms = |hours: u16| self.senders.newest_ms() - i64::from(hours) * HOUR_MS;
        self.model.allow_raw_expiry(until_ms(self.promise.hours));
        let expired_until_ms = until_ms(self.promise.hours.max(self.cluster.long_term.map_or(0, LongTerm::hours)));
        self.model.allow_loss(|key| key.ts < expired_until_ms);
    }

    /// Does the same, and takes note of the retention that the server reports.
    pub(super) fn allow_expiry(&mut self, server: &Server) {
        self.allow_expiry_by_time();
        // A longer retention is promised from the moment at which the status shows it.
        let configured = self.configured_hours();
        let report = server.node.admin().retention_coordinator.report();
        let raw_in_force = report.in_force.as_deref().and_then(|text| text.split(" (").next());
        if raw_in_force == Some(&duration::format_ms(i64::from(configured) * HOUR_MS)) {
            self.promise.hours = self.promise.hours.max(configured);
        }
    }

    /// Waits until no data file is past the configured retention.
    pub(super) async fn await_expiry(&mut self) -> Result<(), Violation> {
        let server = self.cluster.heal().await?;
        let keep_ms = i64::from(self.configured_hours()) * HOUR_MS;
        let must_confirm = self.promise.was_ever_cancelled;
        if must_confirm {
            self.shorten();
        }
        let is_deleted = async || {
            // A cluster that was lost before its first state backup waits for its operator.
            if awaited_documents(&server.node.meta().documents().latest()).contains(&RETENTION_DOCUMENT) {
                let now_ms = self.cluster.world.clock.now_ms();
                server.node.meta().put_document(RETENTION_DOCUMENT, 0, String::new(), now_ms).await.ok();
            }
            if must_confirm {
                resolve(&server, Verdict::Confirm).await.ok();
            }
            for tenant in 0..TENANTS.len() {
                let Ok(manifests) = server.node.manifests(&tenant_id(tenant)).await else { return Ok(false) };
                let files = || manifests.iter().flat_map(|manifest| &manifest.files);
                // In a larger cluster, a leader may lack the head that has the newest sample.
                let in_heads = self.model.newest_required_ms(tenant).filter(|_| self.cluster.machines.len() <= 3);
                let Some(newest_ms) = files().map(|file| file.max_ts).chain(in_heads).max() else { continue };
                if files().any(|file| newest_ms - file.end_ms >= keep_ms) {
                    return Ok(false);
                }
            }
            Ok(true)
        };
        until("expired data is deleted", is_deleted).await
    }

    /// Returns the longest retention of any machine, whether or not it runs.
    fn configured_hours(&self) -> u16 {
        self.cluster.machines.iter().map(|machine| machine.settings.retention_hours).max().expect("there are machines")
    }

    fn set_settings(&mut self, machine: usize, settings: Settings) {
        self.end_notice_if_due();
        let before = self.configured_hours();
        self.cluster.machines[machine].settings = settings;
        if self.configured_hours() != before {
            let is_shorter = self.configured_hours() < self.promise.hours;
            self.promise.shortened_at = is_shorter.then(|| self.cluster.world.clock.monotonic());
            self.promise.is_cancelled = false;
        }
    }

    fn end_notice_if_due(&mut self) {
        let now = self.cluster.world.clock.monotonic();
        if !self.promise.is_cancelled && self.promise.shortened_at.is_some_and(|at| now >= at + RETENTION_NOTICE) {
            self.shorten();
        }
    }

    fn shorten(&mut self) {
        self.promise.hours = self.promise.hours.min(self.configured_hours());
        (self.promise.shortened_at, self.promise.is_cancelled) = (None, false);
    }
}

/// Returns whether a change was announced.
async fn resolve(server: &Server, verdict: Verdict) -> Result<bool, String> {
    match Box::pin(server.node.admin().retention_coordinator.resolve(verdict, None)).await {
        Ok(()) => Ok(true),
        Err(RetentionError::NothingAnnounced | RetentionError::OtherChange) => Ok(false),
        Err(error) => Err(with_causes(&error)),
    }
}
