//! Watches the process logs for nodes that lose contact with each other, for A-told. During that time, the other nodes
//! do not know what such a node sends.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;
use std::time::Duration;

use tokio::time::sleep;

use super::Shared;
use crate::history::{Action, EventDetails, Kind};

/// The log message of a node that has lost contact.
const LOST: &str = "no contact for";
const LOOK_EACH: Duration = Duration::from_millis(250);

/// Records each time that a node logs a loss of contact with another node, until the future is dropped. It ignores the
/// stop signal, because notifications continue after the clients have stopped.
pub async fn note_lost_contacts(shared: Shared) {
    let process = shared.processes.next();
    let mut read: BTreeMap<String, u64> = BTreeMap::new();
    loop {
        let endpoints = shared.endpoints.borrow().clone();
        for endpoint in endpoints {
            let from = read.entry(endpoint.node.clone()).or_default();
            // A node that was never started has no process log.
            let Ok(text) = whole_lines(&endpoint.log, from) else { continue };
            if text.contains(LOST) {
                shared.recorder.record(process, Kind::Info, Action::ContactLost, EventDetails::node(&endpoint.node));
            }
        }
        sleep(LOOK_EACH).await;
    }
}

/// Reads the complete lines of a process log after the offset `from`, and advances the offset.
fn whole_lines(log: &Path, from: &mut u64) -> io::Result<String> {
    let mut file = File::open(log)?;
    file.seek(SeekFrom::Start(*from))?;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    bytes.truncate(bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |last| last + 1));
    *from += bytes.len() as u64;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_is_read_once_and_whole() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("log");
        let mut from = 0;
        assert!(whole_lines(&log, &mut from).is_err());
        std::fs::write(&log, "a\nno con").unwrap();
        assert_eq!(whole_lines(&log, &mut from).unwrap(), "a\n");
        std::fs::write(&log, "a\nno contact for 5s\n").unwrap();
        assert_eq!(whole_lines(&log, &mut from).unwrap(), "no contact for 5s\n");
        assert_eq!(whole_lines(&log, &mut from).unwrap(), "");
    }
}
