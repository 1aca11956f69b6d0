//! Progress reporting for an import.

use std::io::{self, IsTerminal as _, Write as _};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::super::eprint_line;

/// Minimum interval between progress lines.
const INTERVAL: Duration = Duration::from_secs(5);
/// Minimum interval between two drawings of the bar, which replaces the lines on a terminal.
const BAR_INTERVAL: Duration = Duration::from_millis(200);
const BAR_WIDTH: usize = 40;

#[derive(Debug)]
pub(super) struct Progress {
    began: Instant,
    is_shown: bool,
    has_bar: bool,
    printed_at: Mutex<Instant>,
    /// The size of all blocks. `bytes_done` is the size of the finished ones.
    bytes: u64,
    bytes_done: AtomicU64,
    samples: AtomicU64,
}

impl Progress {
    pub(super) fn new(bytes: u64, is_shown: bool) -> Self {
        let began = Instant::now();
        let none = AtomicU64::default;
        Self {
            began,
            is_shown,
            has_bar: is_shown && io::stderr().is_terminal(),
            printed_at: Mutex::new(began),
            bytes,
            bytes_done: none(),
            samples: none(),
        }
    }

    /// Counts newly imported samples and periodically prints the progress. `sent` is the number of bytes sent of the
    /// current block.
    pub(super) fn add(&self, samples: u64, sent: u64) {
        self.samples.fetch_add(samples, Ordering::Relaxed);
        let mut printed_at = self.printed_at.lock();
        if self.is_shown && printed_at.elapsed() >= if self.has_bar { BAR_INTERVAL } else { INTERVAL } {
            *printed_at = Instant::now();
            self.print(sent);
        }
    }

    /// Draws the bar at once, because a block may take minutes to download.
    pub(super) fn begin_block(&self) {
        if self.has_bar {
            self.print(0);
        }
    }

    /// Also clears the bar, because the result of the block is printed next.
    pub(super) fn end_block(&self, bytes: u64) {
        clear_bar();
        self.bytes_done.fetch_add(bytes, Ordering::Relaxed);
    }

    fn print(&self, sent: u64) {
        let done = self.bytes_done.load(Ordering::Relaxed) + sent;
        let percent = (100 * done / self.bytes.max(1)).min(99);
        let text = format!("{percent} %, {} samples", self.samples());
        if self.has_bar {
            let bar = "#".repeat(percent as usize * BAR_WIDTH / 100);
            redraw(&format!("[{bar:BAR_WIDTH$}] {text}"));
        } else {
            eprint_line(text);
        }
    }

    pub(super) fn samples(&self) -> u64 {
        self.samples.load(Ordering::Relaxed)
    }

    pub(super) fn summary(&self) -> String {
        let samples = self.samples();
        let seconds = self.began.elapsed().as_secs_f64();
        format!("imported {samples} samples in {seconds:.1} s")
    }
}

/// Frees the line of the bar for a message.
pub(super) fn clear_bar() {
    if io::stderr().is_terminal() {
        redraw("");
    }
}

fn redraw(line: &str) {
    let _ = write!(io::stderr(), "\r\x1b[K{line}");
}
