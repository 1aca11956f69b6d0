//! Runs the steps of a plan, and compares a query with the model after each.

mod backups;
mod deltas;
mod disasters;
mod discards;
mod drops;
mod imports;
mod long_term;
mod old_disks;
mod operations;
mod reads;
mod repairs;
mod replacements;
mod retention;
mod takeovers;
mod twins;
mod usage;
mod writes;

use std::time::Duration;

use pharos_maintenance::retention::Verdict;
use pharos_model::{Clock, TenantId};
use tokio::runtime::{Builder, RngSeed};
use tokio::task::LocalSet;
use tokio::time::sleep;
use tracing::info;

use self::disasters::Snapshot;
use self::discards::StoreReader;
use self::old_disks::DiskCopies;
use self::retention::Promise;
use self::writes::Senders;
use crate::cluster::{Cluster, Violation};
use crate::harness;
use crate::host::BEGAN_MS;
use crate::model::Model;
use crate::network::Link;
use crate::plan::{Crash, Plan, Step, TENANTS};

/// Time for the background work that the last step has caused.
const FINAL_WAIT: Duration = Duration::from_secs(5);
const CLOCK_JUMP: Duration = Duration::from_secs(30 * 24 * 3600);

/// The summary of a run without a violation.
#[derive(Debug)]
#[expect(dead_code, reason = "it is printed")]
pub(crate) struct Summary {
    lasted: Duration,
    /// The number of required samples that queries have returned.
    verified_samples: usize,
    /// The same for samples beyond the raw retention, which hourly aggregates have included.
    verified_past_raw: usize,
    /// The last random number, which differs between two runs if anything has.
    digest: u64,
}

struct Run {
    cluster: Cluster,
    model: Model,
    senders: Senders,
    has_window: bool,
    promise: Promise,
    /// Whether a disk was lost since the operator last saw all partitions replicated.
    lacks_replicas: bool,
    snapshot: Option<Snapshot>,
    disk_copies: Option<DiskCopies>,
    store_reader: StoreReader,
    metrics_read: u8,
    verified_samples: usize,
    verified_past_raw: usize,
}

pub(crate) fn run(plan: &Plan) -> Result<Summary, Violation> {
    let _running = harness::make_deterministic(plan.seed);
    let mut builder = Builder::new_current_thread();
    builder.enable_time().start_paused(true).rng_seed(RngSeed::from_bytes(&plan.seed.to_le_bytes()));
    let runtime = builder.build().expect("a runtime without I/O can be built");
    let processes = LocalSet::new();
    let outcome = processes.block_on(&runtime, Box::pin(async { Run::new(plan).play(&plan.steps).await }));
    // Dropping them would shut the nodes down outside of simulated time. The process ends soon.
    std::mem::forget((processes, runtime));
    outcome
}

fn tenant_id(tenant: usize) -> TenantId {
    TenantId::new(TENANTS[tenant]).expect("the names are valid")
}

impl Run {
    fn new(plan: &Plan) -> Self {
        pharos_tick::align(BEGAN_MS);
        Self {
            cluster: Cluster::new(plan),
            model: Model::default(),
            senders: Senders::new(plan),
            has_window: plan.has_window,
            promise: Promise::new(plan.settings.retention_hours),
            lacks_replicas: false,
            snapshot: None,
            disk_copies: None,
            store_reader: StoreReader::new(),
            metrics_read: 0,
            verified_samples: 0,
            verified_past_raw: 0,
        }
    }

    async fn play(&mut self, steps: &[Step]) -> Result<Summary, Violation> {
        self.cluster.heal().await?;
        for (number, step) in steps.iter().enumerate() {
            info!(number, ?step, "step");
            let checked = async {
                Box::pin(self.step(*step)).await?;
                Box::pin(self.check_any()).await?;
                Box::pin(self.check_discards()).await
            };
            checked.await.map_err(|violation| format!("step {number}, {step:?}: {violation}"))?;
        }
        self.cluster.heal().await?;
        sleep(FINAL_WAIT).await;
        Box::pin(self.await_expiry()).await?;
        for server in self.cluster.servers()? {
            self.check(&server).await.map_err(|violation| format!("at the end: {violation}"))?;
            Box::pin(self.check_long_term(&server)).await?;
        }
        Box::pin(self.check_discards()).await.map_err(|violation| format!("at the end: {violation}"))?;
        let world = &self.cluster.world;
        Ok(Summary {
            lasted: world.clock.monotonic(),
            verified_samples: self.verified_samples,
            verified_past_raw: self.verified_past_raw,
            digest: world.draw(),
        })
    }

    async fn step(&mut self, step: Step) -> Result<(), Violation> {
        self.disk_copies.iter_mut().for_each(|copies| copies.note(step));
        match step {
            Step::Write { sender, pace, samples } => self.write_next(sender, pace, samples).await?,
            Step::Rewrite { back, offset_ms } => self.rewrite(back, offset_ms, None).await?,
            Step::CrashDuringWrite { crash, after_ms } => {
                self.spare(crash.machine).await?;
                self.rewrite(0, 10 + after_ms as i64, Some((crash, Duration::from_millis(after_ms)))).await?;
            }
            Step::CrashDuringDeltas { sender, crash, after_ms } => {
                self.spare(crash.machine).await?;
                self.count_deltas(sender, (crash, Duration::from_millis(after_ms))).await?;
            }
            Step::Delete { back, is_one_series } => self.delete(back, is_one_series).await?,
            Step::ReplaceSamples { back, crash, after_ms } => {
                if let Some(crash) = crash {
                    self.spare(crash.machine).await?;
                }
                let crash = crash.map(|crash| (crash, Duration::from_millis(after_ms)));
                Box::pin(self.replace_samples(back, crash)).await?;
            }
            Step::CopyDisksDuringReplacement { back } => Box::pin(self.copy_disks_during_replacement(back)).await?,
            Step::EndSeries { back, wait_ms } => {
                self.end_series(back).await?;
                sleep(Duration::from_millis(wait_ms)).await;
            }
            Step::WriteWhileDropping { sender, instance } => {
                Box::pin(self.write_while_dropping(sender, instance)).await?
            }
            Step::ReadMetric { machine, then } => Box::pin(self.read_metric(machine, then)).await?,
            Step::ImportWindows { tenant, deletes } => Box::pin(self.import_windows(tenant, deletes)).await?,
            Step::DefineView => Box::pin(self.define_view()).await?,
            Step::DeleteTenant => self.delete_tenant().await?,
            Step::SetShardSize(size) => self.set_shard_size(size).await?,
            Step::Grow { added } => self.grow(added).await?,
            Step::Spread(sender) => self.spread(sender).await?,
            Step::Cancel => self.cancel_era().await?,
            Step::GrowAndCancel { added, after_ms } => self.grow_and_cancel(added, after_ms).await?,
            Step::Wait { seconds } => sleep(Duration::from_secs(seconds)).await,
            Step::Ship => self.ship().await?,
            Step::Crash(crash) => {
                self.spare(crash.machine).await?;
                self.cluster.crash(crash);
            }
            Step::Isolate { machine } => {
                self.spare(machine).await?;
                self.cluster.set_link(machine, Link::Isolated);
            }
            Step::StoreOutage => self.cluster.set_store_down(true),
            Step::UnreliableStore => self.cluster.make_store_unreliable(),
            Step::JumpClocks => self.cluster.world.clock.set_ahead(CLOCK_JUMP),
            Step::Heal => drop(self.cluster.heal().await?),
            Step::Blackout => {
                self.cluster.crash_all(true);
                self.cluster.heal().await?;
            }
            Step::Restart { machine, settings } => self.restart(machine, settings).await?,
            Step::ChangeRetention { hours, by } => Box::pin(self.change_retention(hours, by)).await?,
            Step::ConfirmRetention => self.resolve_retention(Verdict::Confirm).await?,
            Step::CancelRetention => self.resolve_retention(Verdict::Cancel).await?,
            Step::Replace { machine } => self.replace(machine).await?,
            Step::Abandon { machine, loses_disk } => Box::pin(self.abandon(machine, loses_disk)).await?,
            Step::Restore { crash_after_ms } => self.restore(crash_after_ms.map(Duration::from_millis)).await?,
            Step::Recover { survivor } => self.recover(survivor).await?,
            Step::TakeSnapshot => self.take_snapshot().await?,
            Step::RestoreSnapshot => self.restore_snapshot().await?,
            Step::MoveStore { sender, starts_early } => Box::pin(self.move_store(sender, starts_early)).await?,
            Step::CopyStore { sender, interrupt_after_ms } => {
                self.copy_store(sender, interrupt_after_ms.map(Duration::from_millis)).await?;
            }
            Step::RestoreMixedCopy { sender, key_parts, restarts, omitted } => {
                self.restore_mixed_copy(sender, key_parts, restarts, omitted).await?;
            }
            Step::TakeAndGiveBack { sender, seconds, deletes, during_tenant_deletion } => {
                let kept_for = Duration::from_secs(seconds);
                Box::pin(self.take_and_give_back(sender, kept_for, deletes, during_tenant_deletion)).await?;
            }
            Step::RunTwin { sender, seals_before } => Box::pin(self.run_twin(sender, seals_before)).await?,
            Step::CopyDisks => self.copy_disks().await?,
            Step::StartFromCopies => self.start_from_copies().await?,
            Step::StartFromCopiesInOutage => self.start_from_copies_in_outage().await?,
            Step::StartFromCopiesUnnoticed { backlog } => Box::pin(self.start_from_copies_unnoticed(backlog)).await?,
            Step::StartFromCopiesWithout { machine } => self.start_from_copies_without(machine).await?,
        }
        Ok(())
    }

    /// Brings the cluster into a state in which it promises to work without this machine.
    async fn spare(&mut self, machine: usize) -> Result<(), Violation> {
        let mut others = (0..self.cluster.machines.len()).filter(|other| *other != machine);
        if std::mem::take(&mut self.lacks_replicas) {
            self.cluster.heal_fully().await?;
        } else if others.any(|other| self.cluster.is_impaired(other)) {
            self.cluster.heal().await?;
        }
        Ok(())
    }
}

/// A crash, and its delay from the start of a request.
type TimedCrash = (Crash, Duration);
