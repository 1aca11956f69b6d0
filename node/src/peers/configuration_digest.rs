//! Reads the digest by which nodes that are only Alertmanagers recognize each other.
//!
//! It is the digest of the file as it is on disk, which is what a fresh node would start with. Such a node has no documents.

use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use pharos_alertmanager::config::file_digest;
use pharos_cluster::member::ReadDigest;
use pharos_fs::{Disk, read_text};

pub(super) fn reader(file: PathBuf) -> ReadDigest {
    // The file is read every few seconds, and is parsed only when it has changed.
    let last: Mutex<(String, Option<u64>)> = Mutex::default();
    Arc::new(move || {
        let text = read_text(&Disk, &file).ok()?;
        let mut last = last.lock();
        if last.0 != text {
            let digest = file_digest(&text);
            *last = (text, digest);
        }
        last.1
    })
}
