//! Copies of the object store that are made while the cluster runs.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use pharos_fs::sim::Sim;
use pharos_maintenance::backup::{Rehearsal, Report};
use pharos_maintenance::state_backup::KeyFiles;
use pharos_model::Clock;
use pharos_model::causes::with_causes;
use pharos_replica::host::Host;
use pharos_storage::backup::{CopyProgress, Inventory, copy};
use pharos_storage::object::{Bucket, ObjectError, ObjectMetrics};
use prometheus::Registry;
use tokio::time::{sleep, timeout};

use super::Run;
use super::disasters::Snapshot;
use crate::cluster::{STORE_URL, Violation, until, within};
use crate::host::SimHost;
use crate::plan::{Pace, Sender};

/// The time within which a block is sealed once it is ready.
const SEAL_TIME_MS: u64 = 5_000;
/// The states of the store from which another tool takes its objects.
const MOMENTS: [&str; 3] = ["s3://moment-0", "s3://moment-1", "s3://moment-2"];
/// The time within which nodes that are ready have compared the store with their metadata.
const COMPARISON_TIME: Duration = Duration::from_secs(20);

impl Run {
    /// The copy has all that was shipped when it began, and keeps that if a later one is interrupted (D6).
    pub(super) async fn copy_store(
        &mut self,
        sender: Sender,
        interrupt_after: Option<Duration>,
    ) -> Result<(), Violation> {
        self.ship().await?;
        let from = self.operators_bucket(STORE_URL);
        let url = format!("s3://copy-{}", from.read_claim().await.ok().flatten().ok_or("the store has no owner")?.mark);
        let to = self.operators_bucket(&url);
        let progress = CopyProgress::default();
        let now_ms = self.cluster.world.clock.now_ms();
        self.cause_seal(sender, self.cluster.world.draw() % SEAL_TIME_MS).await?;
        within("a copy", copy(&from, &to, &progress, now_ms)).await?.map_err(|error| with_causes(&error))?;
        if let Some(delay) = interrupt_after {
            self.cause_seal(sender, SEAL_TIME_MS).await?;
            let copied = timeout(delay, Box::pin(copy(&from, &to, &progress, now_ms))).await;
            copied.unwrap_or(Ok(())).map_err(|error| with_causes(&error))?;
        }
        self.expect_no_hole(STORE_URL).await?;
        self.expect_no_hole(&url).await?;
        let mut model = self.model.clone();
        model.allow_loss_of_unshipped();
        self.snapshot = Some(Snapshot { url, model });
        Ok(())
    }

    /// Loses nothing, even if the nodes start on a copy that is outdated (D11).
    pub(super) async fn move_store(&mut self, sender: Sender, starts_early: bool) -> Result<(), Violation> {
        self.cluster.heal().await?;
        self.ship().await?;
        let next = format!("s3://next-{}", self.cluster.world.draw());
        self.copy_between(STORE_URL, &next).await?;
        self.cause_seal(sender, self.cluster.world.draw() % SEAL_TIME_MS).await?;
        self.cluster.crash_all(false);
        // The stores change places, so that the nodes keep their URL.
        let previous = "s3://previous";
        self.cluster.world.stores.copy(STORE_URL, previous);
        self.cluster.world.stores.copy(&next, STORE_URL);
        if starts_early {
            self.cluster.heal().await?;
            sleep(COMPARISON_TIME).await;
        }
        // The nodes use the copy at once if no manifest has changed since it was made.
        let inventory = Inventory::read(&self.operators_bucket(STORE_URL)).await;
        if inventory.map_err(|error| with_causes(&error))?.is_some() {
            self.copy_between(previous, STORE_URL).await?;
        }
        self.cluster.heal().await?;
        sleep(COMPARISON_TIME).await;
        self.ship().await?;
        self.expect_no_hole(STORE_URL).await
    }

    async fn copy_between(&self, from: &str, to: &str) -> Result<(), Violation> {
        let [from, to] = [from, to].map(|url| self.operators_bucket(url));
        let progress = CopyProgress::default();
        let copying = copy(&from, &to, &progress, self.cluster.world.clock.now_ms());
        within("a copy", copying).await?.map_err(|error| with_causes(&error))
    }

    /// The restore has all that was shipped when the copy began, or refuses and changes nothing (D7).
    pub(super) async fn restore_mixed_copy(
        &mut self,
        sender: Sender,
        key_parts: usize,
        restarts: bool,
        omitted: u8,
    ) -> Result<(), Violation> {
        self.cluster.heal().await?;
        self.ship().await?;
        let has_receipts = async || {
            let notes = self.verify(STORE_URL).await?.findings.notes;
            Ok(!notes.iter().any(|note| note.contains("lacks receipts")))
        };
        until("the store has receipts", has_receipts).await?;
        let stores = self.cluster.world.stores.clone();
        stores.copy(STORE_URL, MOMENTS[0]);
        self.cause_seal(sender, SEAL_TIME_MS).await?;
        self.rewrite(1, 7, None).await?;
        stores.copy(STORE_URL, MOMENTS[1]);
        if restarts {
            self.cluster.crash_all(false);
            self.cluster.heal().await?;
        }
        self.cause_seal(sender, 2 * SEAL_TIME_MS).await?;
        stores.copy(STORE_URL, MOMENTS[2]);
        (0..self.cluster.machines.len()).for_each(|machine| self.cluster.lose_disk(machine));

        let mut moments = BTreeMap::new();
        let world = self.cluster.world.clone();
        let choose = |key: &object_store::path::Path| {
            let group: Vec<String> = key.as_ref().split('/').take(key_parts).map(str::to_owned).collect();
            *moments.entry(group).or_insert_with(|| MOMENTS[world.draw() as usize % MOMENTS.len()])
        };
        stores.mix(&MOMENTS, STORE_URL, choose).await.map_err(|error| error.to_string())?;
        for _ in 0..omitted {
            self.omit_objects().await.map_err(|error| with_causes(&error))?;
        }
        let Report { cluster, findings, .. } = self.verify(STORE_URL).await?;
        if !findings.holes.is_empty() {
            self.expect_refusal(cluster).await?;
            stores.copy(MOMENTS[2], STORE_URL);
        }
        self.restore(None).await
    }

    /// Removes a random object or folder. The claim and the receipt beside it stay, which is what D7 needs.
    async fn omit_objects(&self) -> Result<(), ObjectError> {
        let bucket = self.operators_bucket(STORE_URL);
        let world = &self.cluster.world;
        let mut keys = bucket.list("").await?;
        keys.retain(|key| !["v1/cluster.json", "v1/@receipt.json"].contains(&key.as_str()));
        let Some(chosen) = world.random.lock().choice(&keys) else { return Ok(()) };
        let parts = world.random.lock().usize(1..=chosen.split('/').count());
        for key in keys.iter().filter(|key| key.split('/').take(parts).eq(chosen.split('/').take(parts))) {
            bucket.delete(key).await?;
        }
        Ok(())
    }

    async fn expect_refusal(&mut self, owner: Option<String>) -> Result<(), Violation> {
        self.cluster.restore_from = owner.clone();
        self.cluster.start_all();
        let has_refused = async || match self.cluster.servers() {
            Ok(servers) if servers.is_empty() => Ok(false),
            Ok(_) => Err("a store with a hole was restored".to_owned()),
            Err(exit) if exit.contains("data is missing from the object store") => Ok(true),
            Err(exit) => Err(exit),
        };
        until("the restore is refused", has_refused).await?;
        let claim = self.operators_bucket(STORE_URL).read_claim().await.ok().flatten();
        if claim.map(|claim| claim.cluster) == owner {
            Ok(())
        } else {
            Err("a refused restore took the store".to_owned())
        }
    }

    /// Writes samples that make all earlier blocks ready to be sealed, and waits.
    async fn cause_seal(&mut self, sender: Sender, wait_ms: u64) -> Result<(), Violation> {
        self.write_next(sender, Pace::Jump, 2).await?;
        sleep(Duration::from_millis(wait_ms)).await;
        Ok(())
    }

    pub(super) async fn expect_no_hole(&self, url: &str) -> Result<(), Violation> {
        self.verify(url).await?.findings.holes.first().map_or(Ok(()), |hole| Err(format!("{url} has a hole: {hole}")))
    }

    async fn verify(&self, url: &str) -> Result<Report, Violation> {
        let bucket = &self.operators_bucket(url);
        let files = SimHost::new(&self.cluster.world, &Sim::new()).files();
        let rehearsal =
            Rehearsal { bucket, is_deep: false, key_files: KeyFiles::default(), files, scratch: Path::new("/scratch") };
        within("a rehearsal", rehearsal.run()).await?.map_err(|error| with_causes(&error))
    }

    /// Opens a store from a machine outside the cluster.
    pub(super) fn operators_bucket(&self, url: &str) -> Bucket {
        let metrics = ObjectMetrics::register(&Registry::new()).expect("the registry is new");
        SimHost::new(&self.cluster.world, &Sim::new()).open_bucket(url, metrics).expect("any URL opens")
    }
}
