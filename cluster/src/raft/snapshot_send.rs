//! Reads an outgoing Raft snapshot twice: first for its length and checksum, then to send it. Only one piece is in
//! memory at a time.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::unfold;
use pharos_rpc::peers::{ByteStream, CallError};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::state_machine::{CheckpointError, Export};

const PIECE_BYTES: usize = 256 << 10;
/// How long a snapshot with missing data is held back.
const DAMAGED_WAIT: Duration = Duration::from_secs(60);

/// The length and checksum of a snapshot, which the receiver needs in advance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Measure {
    pub bytes: u64,
    pub crc: u32,
}

/// Reads the whole snapshot to measure it.
pub(super) async fn measure(export: &Arc<dyn Export>) -> Result<Measure, CheckpointError> {
    let mut bytes = 0;
    let mut crc = crc32fast::Hasher::new();
    for number in 0.. {
        let export = Arc::clone(export);
        let read = pharos_blocking::spawn(move || {
            let piece = export.piece(number)?;
            piece.iter().for_each(|piece| crc.update(piece));
            Ok::<_, CheckpointError>((piece.map(|piece| piece.len() as u64), crc))
        });
        let (more, checked) = read.await.map_err(panicked)??;
        crc = checked;
        let Some(more) = more else { break };
        bytes += more;
    }
    Ok(Measure { bytes, crc: crc.finalize() })
}

/// Holds back a snapshot with missing data, in case a replica that has the data becomes the leader. If none does, the
/// snapshot is sent without it.
#[derive(Debug, Default)]
pub(super) struct SnapshotDelay {
    since: Option<Instant>,
}

impl SnapshotDelay {
    /// Returns whether the snapshot should be held back for now.
    pub(super) fn holds(&mut self, is_damaged: bool) -> bool {
        if !is_damaged {
            self.since = None;
            return false;
        }
        self.since.get_or_insert_with(Instant::now).elapsed() < DAMAGED_WAIT
    }
}

/// Returns the snapshot as a stream. `moved` is notified for each piece.
pub(super) fn pieces(export: Arc<dyn Export>, moved: watch::Sender<()>) -> ByteStream {
    unfold(Some((0, Bytes::new())), move |at| {
        let export = Arc::clone(&export);
        moved.send_replace(());
        async move {
            let (mut number, mut rest) = at?;
            while rest.is_empty() {
                match read(&export, number).await {
                    Ok(Some(piece)) => (number, rest) = (number + 1, piece),
                    Ok(None) => return None,
                    Err(error) => return Some((Err(CallError::Rejected { reason: error.to_string() }), None)),
                }
            }
            let piece = rest.split_to(rest.len().min(PIECE_BYTES));
            Some((Ok(piece), Some((number, rest))))
        }
    })
    .boxed()
}

async fn read(export: &Arc<dyn Export>, number: usize) -> Result<Option<Bytes>, CheckpointError> {
    let export = Arc::clone(export);
    pharos_blocking::spawn(move || export.piece(number)).await.map_err(panicked)?
}

fn panicked(error: tokio::task::JoinError) -> CheckpointError {
    CheckpointError::Store(error.into())
}

/// Returns the result of `work`, or `None` if `moves` reports no progress for `pause_max`.
pub(super) async fn with_progress_timeout<T>(
    work: impl Future<Output = T>,
    mut moves: watch::Receiver<()>,
    pause_max: Duration,
) -> Option<T> {
    let mut work = pin!(work);
    loop {
        tokio::select! {
            done = &mut work => return Some(done),
            moved = timeout(pause_max, moves.changed()) => match moved {
                Ok(Ok(())) => {}
                // The progress channel closes when the last piece has been sent. Only the response remains to be
                // awaited.
                Ok(Err(_)) => return timeout(pause_max, work).await.ok(),
                Err(_) => return None,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An export of this many pieces of 300 KiB.
    struct Large(usize);

    impl Export for Large {
        fn piece(&self, number: usize) -> Result<Option<Bytes>, CheckpointError> {
            Ok((number < self.0).then(|| Bytes::from(vec![number as u8; 300 << 10])))
        }
    }

    #[tokio::test]
    async fn the_sent_bytes_match_the_measured_size_and_checksum() {
        let export: Arc<dyn Export> = Arc::new(Large(5));
        let measured = measure(&export).await.unwrap();
        let (moved, moves) = watch::channel(());
        let sent = pieces(Arc::clone(&export), moved).collect::<Vec<_>>();
        let sent = with_progress_timeout(sent, moves, Duration::from_secs(9)).await.unwrap();
        let sent: Vec<Bytes> = sent.into_iter().map(Result::unwrap).collect();
        assert!(sent.iter().all(|piece| piece.len() <= PIECE_BYTES));
        assert_eq!(measured, Measure { bytes: 1500 << 10, crc: crc32fast::hash(&sent.concat()) });
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_pause_ends_a_copy_early() {
        let slow = |steps: u32, step| {
            let (moved, moves) = watch::channel(());
            let work = async move {
                for _ in 0..steps {
                    tokio::time::sleep(Duration::from_secs(step)).await;
                    moved.send_replace(());
                }
            };
            with_progress_timeout(work, moves, Duration::from_secs(10))
        };
        assert_eq!(slow(1_000, 9).await, Some(()));
        assert_eq!(slow(1, 11).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_damaged_copy_is_sent_when_nobody_else_had_a_better_one() {
        let mut holdback = SnapshotDelay::default();
        assert!(!holdback.holds(false));
        assert!(holdback.holds(true));
        tokio::time::advance(DAMAGED_WAIT / 2).await;
        assert!(holdback.holds(true));
        tokio::time::advance(DAMAGED_WAIT / 2).await;
        assert!(!holdback.holds(true));
    }
}
