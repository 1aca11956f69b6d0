//! The import that `pharos server` runs by itself if its storage path has the data of a Prometheus.
//! `docs/adr/0092-history-of-prometheus.md` has the reasons.
//!
//! Invariant: no file of Prometheus is changed, and a time that is recorded as done is never imported again.

mod folder;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use pharos_config::ByteSize;
use pharos_http::process::HistoryImport;
use pharos_model::causes::with_causes;
use pharos_model::{BlockSpan, LabelSet, Periods, TenantId, TimestampMs};
use pharos_node::flags::ServerFlags;
use pharos_node::{App, HistoryReport};
use pharos_replica::disk_space::DiskSpace;
use pharos_tsdb_block::Block;
use pharos_watch::Latest as _;
use tokio::runtime::Handle;
use tracing::{error, info, warn};

use self::folder::{Fault, Folder, WAL, span_of};
use super::destination::{Cluster, Destination};
use super::other_imports::{ANY_BLOCK, OtherImports};
use super::plan::Plan;
use super::retained::Retained;
use super::session::Session;
use super::source::BlockSource;
use crate::spans::Spans;
use crate::table::time;

/// The pause before a failed step is repeated, and between two checks of the disk.
const PAUSE: Duration = Duration::from_secs(5);

pub(crate) fn for_server(flags: &ServerFlags) -> HistoryImport {
    if flags.node.is_only_alertmanager || flags.node.is_query_node() {
        return HistoryImport { pending: Periods::default(), start: drop };
    }
    HistoryImport { pending: pending(&flags.node.storage_path), start }
}

/// Returns the times that the import will add.
fn pending(storage_path: &Path) -> Periods {
    // The import reports the error.
    Folder::read(storage_path).map(|folder| folder.pending()).unwrap_or_default().into()
}

/// Starts the import on a thread of its own, because it decodes for minutes at a time.
fn start(app: Arc<App>) {
    let runtime = Handle::current();
    let path = app.flags.node.storage_path.clone();
    let mut takeover = Takeover { app: Arc::clone(&app), path, report: HistoryReport::default() };
    let run = move || {
        runtime.block_on(async {
            tokio::select! {
                biased;
                () = app.stop.cancelled() => {}
                () = Box::pin(takeover.run()) => {}
            }
        });
    };

    let thread = std::thread::Builder::new().name("import".to_owned()).stack_size(pharos_query::THREAD_STACK_BYTES);
    if let Err(error) = thread.spawn(run) {
        error!(%error, "cannot start the import of the history of Prometheus");
    }
}

struct Takeover {
    app: Arc<App>,
    path: PathBuf,
    report: HistoryReport,
}

impl Takeover {
    async fn run(&mut self) {
        self.report.pending = pending(&self.path);
        let (folder, ending) = loop {
            match self.import_all().await {
                Ok(done) => break done,
                Err(error) => self.pause(format!("{error:#}")).await,
            }
        };

        // The user may delete the old files at any time.
        loop {
            let names = folder.names_left();
            let faults = Vec::from_iter(folder.faults().filter(|fault| names.contains(&fault.name)));
            let problem = |fault: &&Fault| format!("could not import {} of Prometheus: {}", fault.name, fault.reason);
            self.publish(HistoryReport {
                pending: Periods::default(),
                failed: faults.iter().filter_map(|fault| fault.span()).collect::<Spans>().into(),
                problems: faults.iter().map(problem).collect(),
                note: (!names.is_empty()).then(|| ending.text(&folder, &names)),
            });
            if names.is_empty() {
                return;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn import_all(&mut self) -> anyhow::Result<(Folder, Ending)> {
        let mut folder = Folder::read(&self.path)?;
        let mut left = folder.pending();
        let mut expired = Spans::default();
        if !left.is_empty() {
            if !folder.is_begun() && self.app.node.meta().topology().latest().storage_members().count() > 1 {
                return Ok((folder, Ending::Member));
            }
            folder.save()?;
            self.show(&left);
            self.convert_wal(&mut folder).await?;
            left = folder.pending();
        }

        // Most rules read only the newest hours.
        while let Some(span) = newest_step(&folder.blocks, &left) {
            self.show(&left);
            let kept = self.import(&mut folder, span).await?;
            folder.add_done(&kept);
            folder.save()?;
            expired = expired.with(&Spans::from(span).without(&kept));
            left = left.without(&span.into());
        }

        folder.clean_up()?;
        Ok((folder, Ending::Imported { expired }))
    }

    async fn convert_wal(&mut self, folder: &mut Folder) -> anyhow::Result<()> {
        let Some(wal) = folder.wal_to_convert() else { return Ok(()) };
        let from_ms = folder.head_from_ms();
        let survey = wal.survey(from_ms);
        self.await_space(survey.disk_bytes()).await;
        survey.write_block(&folder.empty_scratch()?)?;

        let span = BlockSpan::new(from_ms.min(wal.modified_ms), wal.modified_ms);
        let fault = survey.damage.map(|damage| Fault::new(WAL, span, with_causes(&damage)));
        folder.add_wal_block(fault)
    }

    /// Imports a span, and returns the part of it that the retention keeps.
    async fn import(&mut self, folder: &mut Folder, span: BlockSpan) -> anyhow::Result<Spans> {
        let mut plan = Plan::new(folder.blocks.clone(), &[], span);
        // Prometheus ignores the external labels of its blocks.
        plan.blocks.iter_mut().for_each(|planned| planned.labels = LabelSet::empty());
        let bytes = plan.blocks.iter().map(|planned| planned.block.bytes).sum();

        let state = self.destination(folder).state(ANY_BLOCK, bytes).await?;
        let retained = Retained { plan: &plan, state: &state };
        let kept = plan.blocks.iter().fold(Spans::default(), |kept, planned| kept.with(&retained.wanted(planned, &[])));
        if kept.is_empty() {
            return Ok(kept);
        }
        self.await_space(bytes).await;

        let session = Session::new(&plan, BlockSource::Folder, self.destination(folder), OtherImports::default());
        let outcomes = Box::pin(session.run_quietly()).await?;
        for (planned, outcome) in plan.blocks.iter().zip(outcomes) {
            let name = folder.name_at(&planned.block.path);
            info!(name, result = outcome.message, "imported a part of the history of Prometheus");
            if !outcome.is_complete && !outcome.is_only_expired {
                folder.add_fault(Fault::new(&name, planned.selected, outcome.message));
            }
        }
        Ok(kept)
    }

    fn destination(&self, folder: &Folder) -> Destination {
        let newest_ms = folder.blocks.iter().map(|block| block.meta.max_time - 1).max().unwrap_or(TimestampMs::MIN);
        let cluster = Cluster::Own(Arc::clone(&self.app));
        Destination { cluster, tenant: TenantId::anonymous(), newest_ms, may_compare: true }
    }

    /// Waits until the disk has room for this much besides what it reserves for new samples.
    async fn await_space(&mut self, bytes: u64) {
        while let Some(disk) = DiskSpace::of(&self.path).filter(|disk| disk.available_bytes() < bytes) {
            // Whole gibibytes keep the text from changing with each write.
            let lacking = (bytes + disk.size_bytes / 10).saturating_sub(disk.free_bytes).next_multiple_of(1 << 30);
            self.pause(format!("its disk needs {} more free space", ByteSize(lacking))).await;
        }
        self.publish(HistoryReport { problems: Vec::new(), ..self.report.clone() });
    }

    async fn pause(&mut self, reason: String) {
        let problems = vec![format!("cannot go on importing the history of Prometheus: {reason}")];
        self.publish(HistoryReport { problems, ..self.report.clone() });
        tokio::time::sleep(PAUSE).await;
    }

    fn show(&mut self, left: &Spans) {
        let until = left.iter().last().map(|span| time(span.end_ms)).unwrap_or_default();
        let note = format!("The history of Prometheus is being imported. Samples before {until} are still missing.");
        self.publish(HistoryReport { pending: left.clone().into(), note: Some(note), ..self.report.clone() });
    }

    fn publish(&mut self, report: HistoryReport) {
        for problem in report.problems.iter().filter(|problem| !self.report.problems.contains(problem)) {
            warn!("this node {problem}");
        }
        if let Some(note) = report.note.as_ref().filter(|_| report.note != self.report.note) {
            info!("{note}");
        }
        self.app.node.report_old_history(report.clone());
        self.report = report;
    }
}

/// Why nothing is left to import.
enum Ending {
    Imported {
        expired: Spans,
    },
    /// Other members may have the data of replicas or shards, and only the user knows which.
    Member,
}

impl Ending {
    /// `names` are the files of Prometheus that still exist.
    fn text(&self, folder: &Folder, names: &[String]) -> String {
        let path = std::path::absolute(folder.path()).unwrap_or_else(|_| folder.path().to_owned());
        let path = path.display();
        let Self::Imported { expired } = self else {
            return format!(
                "Queries do not see the data of Prometheus in {path}, because this node is one of several. Load it with `pharos import`."
            );
        };

        let is_sound = |name: &&str| !folder.faults().any(|fault| fault.name == *name);
        let sound = Vec::from_iter(names.iter().map(String::as_str).filter(is_sound));
        let mut text = "The history of Prometheus is imported".to_owned();
        text.extend(expired.iter().last().map(|span| {
            format!(", except for the samples before {}, which are past the retention", time(span.end_ms))
        }));
        text.push('.');
        text.extend(
            (!sound.is_empty()).then(|| format!(" Pharos no longer needs these in {path}: {}", sound.join(" "))),
        );
        text
    }
}

/// Returns the newest part of `left` that begins with a block, so that a block is usually read once.
fn newest_step(blocks: &[Block], left: &Spans) -> Option<BlockSpan> {
    let last = left.iter().last()?;
    let covering = blocks.iter().map(span_of).filter(|span| span.contains(last.end_ms - 1));
    let start_ms = covering.map(|span| span.start_ms).min().unwrap_or(last.start_ms);
    Some(BlockSpan::new(start_ms.max(last.start_ms), last.end_ms))
}
