//! Reads the WAL of a Prometheus, which has the hours that are in no block yet, and writes its samples as a block.
//!
//! The WAL has all samples of the head, so `chunks_head` is not needed. Exemplars and metadata are left out.

mod convert;
mod records;
mod segment;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use pharos_model::TimestampMs;

pub use self::convert::WalSurvey;
use crate::{BlockError, Reason, ulid};

/// The segments in the directories `wal` and `wbl`. The latter has the samples that arrived out of order.
#[derive(Debug)]
pub struct Wal {
    /// The newest checkpoint, and the segments after it.
    in_order: Vec<PathBuf>,
    out_of_order: Vec<PathBuf>,
    /// The name of its block, which changes whenever Prometheus writes to it.
    pub ulid: String,
    pub modified_ms: TimestampMs,
}

impl Wal {
    /// Lists the segments in the data directory of a Prometheus. Returns `None` if there are none.
    pub fn open(folder: &Path) -> Result<Option<Self>, BlockError> {
        let wal = folder.join("wal");
        let mut segments = numbered(&wal, "")?;
        let Some(&(newest, _)) = segments.last() else { return Ok(None) };
        if let Some((last, checkpoint)) = numbered(&wal, "checkpoint.")?.pop() {
            segments.retain(|(number, _)| *number > last);
            segments = [numbered(&checkpoint, "")?, segments].concat();
        }
        let in_order = Vec::from_iter(segments.into_iter().map(|(_, path)| path));
        let out_of_order = Vec::from_iter(numbered(&folder.join("wbl"), "")?.into_iter().map(|(_, path)| path));

        let mut bytes = 0_u64;
        let mut modified_ms = 0;
        for path in in_order.iter().chain(&out_of_order) {
            let file = fs::metadata(path).map_err(|error| Reason::from(error).in_file(path))?;
            let modified = file.modified().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
            modified_ms = modified_ms.max(modified.unwrap_or_default().as_millis() as i64);
            bytes += file.len();
        }

        let mut size = [0; 10];
        size[2..].copy_from_slice(&bytes.to_be_bytes());
        Ok(Some(Self { in_order, out_of_order, ulid: ulid(newest, size), modified_ms }))
    }
}

/// Returns the entries of a directory whose names are a prefix and a number, in the order of their numbers.
fn numbered(folder: &Path, prefix: &str) -> Result<Vec<(u64, PathBuf)>, BlockError> {
    let fail = |error: io::Error| Reason::from(error).in_file(folder);
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(fail)?,
    };

    let mut found = Vec::new();
    for entry in entries {
        let entry = entry.map_err(fail)?;
        let number = entry.file_name().to_str().and_then(|name| name.strip_prefix(prefix)?.parse::<u64>().ok());
        found.extend(number.map(|number| (number, entry.path())));
    }
    found.sort_unstable();
    Ok(found)
}
