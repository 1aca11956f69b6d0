//! The pool's handle to a scrape loop.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use pharos_watch::Latest;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};

use super::super::ScrapeOptions;
use super::super::scrape_loop::{LoopCommand, ScrapeLoop, Spec};
use super::super::status::TargetState;

/// A handle to a scrape loop. A loop that is ending, or whose target has moved to another node, is resumed if the
/// target comes back before it exits.
#[derive(Debug)]
pub(super) struct LoopHandle {
    pub(super) identity: u64,
    pub(super) spec: Arc<Spec>,
    instructions: watch::Sender<LoopCommand>,
    /// Set by the loop when it stops accepting commands.
    left: Arc<AtomicBool>,
    pub(super) live: Arc<TargetState>,
    task: AbortHandle,
}

/// The state of a loop's task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LoopPhase {
    Runs,
    /// The loop exited as it was told to.
    Left,
    /// The loop exited without being told to, so it has panicked.
    Broken,
}

impl LoopHandle {
    pub(super) fn start(spec: Arc<Spec>, options: &ScrapeOptions, running: &mut JoinSet<()>) -> Self {
        let identity = spec.target.identity();
        let live = Arc::new(TargetState::default());
        let (instructions, instructed) = watch::channel(LoopCommand::Scrape(spec.clone()));
        let left = Arc::new(AtomicBool::new(false));
        let runtime = &options.runtimes[(identity % options.runtimes.len() as u64) as usize];
        let target_loop = ScrapeLoop::new(options.clone(), spec.clone(), instructed, left.clone(), live.clone());
        let task = running.spawn_on(target_loop.run(), runtime);
        Self { identity, spec, instructions, left, live, task }
    }

    /// Returns whether the loop's current command is to keep scraping.
    pub(super) fn is_scraping(&self) -> bool {
        matches!(self.instructions.latest(), LoopCommand::Scrape(_))
    }

    pub(super) fn phase(&self) -> LoopPhase {
        // The order of these reads matters: a loop sets `left` before its task finishes.
        let is_finished = self.task.is_finished();
        match self.left.load(Ordering::Acquire) {
            true => LoopPhase::Left,
            false if is_finished => LoopPhase::Broken,
            false => LoopPhase::Runs,
        }
    }

    /// Tells the loop to scrape according to `spec`. Returns `false` if the loop is already exiting.
    pub(super) fn scrape(&mut self, spec: Arc<Spec>) -> bool {
        let taken = self.instructions.send_if_modified(|instruction| {
            let stays = !self.left.load(Ordering::Acquire);
            if stays {
                *instruction = LoopCommand::Scrape(spec.clone());
            }
            stays
        });
        if taken {
            (self.identity, self.spec) = (spec.target.identity(), spec);
        }
        taken
    }

    /// Tells the loop that its target is gone, so that it marks the series stale. Does nothing if the target has moved
    /// to another node.
    pub(super) fn end(&self) {
        if self.is_scraping() {
            self.instructions.send_replace(LoopCommand::End);
        }
    }

    /// Tells the loop that its target has moved to another node, where its series continue.
    pub(super) fn hand_over(&self) {
        self.instructions.send_replace(LoopCommand::HandOver);
    }
}

/// The loops of a removed job. They must be kept until they have written their staleness markers, because a loop exits
/// immediately when its command channel is dropped.
#[derive(Debug)]
pub(in super::super) struct StoppingLoops(pub(super) Vec<LoopHandle>);

impl StoppingLoops {
    pub(in super::super) fn is_over(&self) -> bool {
        self.0.iter().all(|running| running.task.is_finished())
    }
}
