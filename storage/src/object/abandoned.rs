//! Removes what uploads left in a directory that a crash cut off: `NAME#NUMBER`, which the store puts in place when it is whole, and
//! never lists.
//!
//! Nodes may share the directory, and another one may be writing such a file at this moment. So a node takes away its own, and others
//! only once nobody has written to them for long.

use std::io;
use std::path::Path;

use pharos_fs::FileSystem;
use pharos_model::TimestampMs;
use tracing::{info, warn};

use super::{Bucket, LocalRoot};
use crate::keys::{ROOT, owner_of};

/// No upload pauses for so long.
const ABANDONED_AFTER_MS: i64 = 24 * 3_600_000;

impl Bucket {
    /// Comes before this node writes data files, and after it was found out that the store is its cluster's. What cannot be removed costs room, and is left for the next start.
    pub fn remove_abandoned_uploads(&self, node: u64, now_ms: TimestampMs) {
        let Some(LocalRoot { dir, files }) = &self.local else { return };
        let is_abandoned = |path: &Path, name: &str| -> io::Result<bool> {
            let is_own = owner_of(name).is_some_and(|owner| owner.node == node);
            Ok(is_own || now_ms.saturating_sub(files.modified_ms(path)?) >= ABANDONED_AFTER_MS)
        };
        remove_below(&**files, &dir.join(ROOT), &is_abandoned);
    }
}

fn remove_below(files: &dyn FileSystem, dir: &Path, is_abandoned: &impl Fn(&Path, &str) -> io::Result<bool>) {
    let names = match files.list(dir) {
        // A new store, or an object.
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => return,
        Err(error) => {
            return warn!(dir = %dir.display(), %error, "cannot search a folder for unfinished uploads");
        }
        Ok(names) => names,
    };
    for name in names {
        let path = dir.join(&name);
        let staged = name
            .rsplit_once('#')
            .filter(|(_, number)| !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit()));
        let Some((name, _)) = staged else {
            // Objects have an extension, folders have none.
            if !name.contains('.') {
                remove_below(files, &path, is_abandoned);
            }
            continue;
        };
        match is_abandoned(&path, name)
            .and_then(|is| if is { files.remove_file(&path).map(|()| true) } else { Ok(false) })
        {
            Ok(true) => info!(path = %path.display(), "removed an unfinished upload"),
            Ok(false) => {}
            // Finished or removed by whoever writes it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => warn!(path = %path.display(), %error, "cannot remove an unfinished upload"),
        }
    }
}
