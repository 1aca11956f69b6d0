//! The journal: an append-only file that stores the notification log and posted alerts. It is rewritten when most of it
//! is outdated. `docs/format/notification-log.md` describes the format.

use std::io::{self, BufWriter, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use pharos_blocking::Task;
use pharos_fs::{File, FileSystem, write_synced};
use tracing::warn;

use crate::dispatch::Record;

const NAME: &str = "notification-log";
const DRAFT: &str = "notification-log.fresh";
const DAMAGED: &str = "notification-log.damaged";
const MARK: &[u8; 8] = b"PHARNLOG";
const VERSION: u32 = 1;
const HEADER_BYTES: usize = 12;
const BUFFER_BYTES: usize = 64 << 10;
/// A file below this size is not rewritten to save space.
const REWRITE_BYTES_MIN: u64 = 4 << 20;
/// When the file has grown by this factor since the last rewrite, it is checked, and rewritten if most of it is
/// outdated.
const GROWTH_MAX: u64 = 4;

#[derive(Debug)]
pub(super) struct Journal {
    files: Arc<dyn FileSystem>,
    dir: PathBuf,
    /// The open file. It is `None` before the first write and after an error, which forces a rewrite.
    file: Option<Appender>,
    bytes: u64,
    /// The number of alerts in the file, including outdated ones.
    alerts: usize,
    /// The size from which growth is measured: that after the last rewrite, or half the size at the last check that
    /// kept the file.
    first_bytes: u64,
    /// The write in progress. It stays here if its caller is cancelled, so that the next write can wait for it.
    in_flight: Option<Task<io::Result<Written>>>,
}

/// A record that has been encoded beforehand, so that the journal is not occupied for that long.
#[derive(Debug)]
pub(super) struct EncodedRow {
    bytes: Vec<u8>,
    alerts: usize,
}

impl EncodedRow {
    pub(super) fn new(record: &Record) -> Self {
        let records = std::slice::from_ref(record);
        let (bytes, _) = write_rows(Vec::new(), records).expect("writing to memory does not fail");
        Self { bytes, alerts: alerts(records) }
    }
}

#[derive(Debug)]
struct Written {
    file: Appender,
    bytes: u64,
    is_rewrite: bool,
}

/// Writes to the end of a file.
#[derive(Debug)]
struct Appender {
    file: Arc<dyn File>,
    end: u64,
}

impl io::Write for Appender {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_all_at(bytes, self.end)?;
        self.end += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[derive(Debug, PartialEq, Eq)]
struct Damage {
    at: usize,
    lost: usize,
}

impl Journal {
    /// Reads the journal in `dir`. Corrupt rows are skipped, and a copy of the damaged file is preserved next to the
    /// new file.
    pub(super) fn open(files: Arc<dyn FileSystem>, dir: &Path) -> io::Result<(Self, Vec<Record>)> {
        files.create_dir_all(dir)?;
        let path = dir.join(NAME);
        let bytes = match files.read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(error),
        };
        let (records, damage) = read(&bytes)
            .map_err(|reason| io::Error::new(io::ErrorKind::InvalidData, format!("{}: {reason}", path.display())))?;
        if let Some(Damage { at, lost }) = damage {
            let copy_path = dir.join(DAMAGED);
            write_synced(&*files, &copy_path, &bytes)?;
            warn!(path = %path.display(), at, rows = lost, copy_path = %copy_path.display(), "the notification log has corrupt rows; the notifications that they recorded may be sent again");
        }
        let journal =
            Self { files, dir: dir.to_owned(), file: None, bytes: 0, alerts: 0, first_bytes: 0, in_flight: None };
        Ok((journal, records))
    }

    /// Returns whether the next [`Self::write`] needs all records, because it may rewrite the file.
    pub(super) fn is_outgrown(&self) -> bool {
        self.file.is_none() || (self.bytes > REWRITE_BYTES_MIN && self.bytes > GROWTH_MAX * self.first_bytes)
    }

    /// Appends `encoded` and `fresh`, and returns once they are synced. If `all` is given, it replaces the file's content
    /// instead, unless most of that content is still current.
    pub(super) async fn write(
        &mut self,
        encoded: Option<Arc<EncodedRow>>,
        fresh: Vec<Record>,
        mut all: Option<Vec<Record>>,
    ) -> io::Result<()> {
        if self.file.is_some() && all.take_if(|all| self.alerts < 2 * alerts(all)).is_some() {
            self.first_bytes = self.bytes / 2;
        }
        if encoded.is_none() && fresh.is_empty() && all.is_none() {
            return Ok(());
        }

        if let Some(before) = &mut self.in_flight {
            // An abandoned write could otherwise finish later and overwrite this one.
            let _ = before.await;
        }

        let appended = alerts(&fresh) + encoded.as_ref().map_or(0, |row| row.alerts);
        let count = all.as_deref().map_or(appended, alerts);
        let files = self.files.clone();
        let dir = self.dir.clone();
        let file = self.file.take();
        let work = move || match (file, all) {
            (Some(mut file), None) => {
                let row = encoded.as_ref().map_or(&[][..], |row| row.bytes.as_slice());
                file.write_all(row)?;
                let (appender, bytes) = write_rows(file, &fresh)?;
                appender.file.sync_data()?;
                Ok(Written { file: appender, bytes: row.len() as u64 + bytes, is_rewrite: false })
            }
            (_, all) => {
                // An unfinished draft would take up the space that the next attempt needs.
                let remove_draft = |_: &io::Error| _ = files.remove_file(&dir.join(DRAFT));
                let (file, bytes) = replace(&*files, &dir, &all.unwrap_or(fresh)).inspect_err(remove_draft)?;
                Ok(Written { file, bytes, is_rewrite: true })
            }
        };

        let written = self.in_flight.insert(pharos_blocking::spawn(work)).await;
        self.in_flight = None;
        let Written { file, bytes, is_rewrite } = written.map_err(io::Error::other)??;

        self.file = Some(file);
        self.bytes = if is_rewrite { bytes } else { self.bytes + bytes };
        self.alerts = if is_rewrite { count } else { self.alerts + count };
        self.first_bytes = if is_rewrite { bytes } else { self.first_bytes };
        Ok(())
    }
}

fn replace(files: &dyn FileSystem, dir: &Path, records: &[Record]) -> io::Result<(Appender, u64)> {
    let draft = dir.join(DRAFT);
    let mut appender = Appender { file: files.create(&draft)?, end: 0 };
    appender.write_all(&header())?;
    let (appender, bytes) = write_rows(appender, records)?;
    appender.file.sync_data()?;
    files.rename(&draft, &dir.join(NAME))?;
    files.sync_dir(dir)?;
    Ok((appender, HEADER_BYTES as u64 + bytes))
}

/// Counts the alerts in the records, plus one for each log entry. Alerts account for most of the records' size.
fn alerts(records: &[Record]) -> usize {
    let of = |record: &Record| if let Record::Entry(row) = record { 1 + row.entry.notified.len() } else { 1 };
    records.iter().map(of).sum()
}

fn header() -> Vec<u8> {
    [MARK.as_slice(), &VERSION.to_le_bytes()].concat()
}

/// Writes each record as a row of length, CRC-32 and JSON, and returns the number of bytes written. Rows are encoded
/// one at a time, because together they are as large as the node's whole state.
fn write_rows<W: io::Write>(to: W, records: &[Record]) -> io::Result<(W, u64)> {
    let mut to = BufWriter::with_capacity(BUFFER_BYTES, to);
    let mut text = Vec::new();
    let mut bytes = 0;
    for record in records {
        text.clear();
        serde_json::to_writer(&mut text, record).expect("records are texts and numbers");
        to.write_all(&(text.len() as u32).to_le_bytes())?;
        to.write_all(&crc32fast::hash(&text).to_le_bytes())?;
        to.write_all(&text)?;
        bytes += 8 + text.len() as u64;
    }
    Ok((to.into_inner().map_err(io::IntoInnerError::into_error)?, bytes))
}

/// Decodes a journal file. A truncated row at the end was never acknowledged, so it does not count as damage.
fn read(bytes: &[u8]) -> Result<(Vec<Record>, Option<Damage>), String> {
    let Some((header, mut rest)) = bytes.split_at_checked(HEADER_BYTES) else { return Ok((Vec::new(), None)) };
    let number = |bytes: &[u8]| u32::from_le_bytes(bytes.try_into().expect("four bytes"));
    if !header.starts_with(MARK) {
        return Err("not a notification log".to_owned());
    }

    match number(&header[8..]) {
        VERSION => {}
        other => {
            return Err(format!(
                "format version {other} was written by a newer release; this binary reads version {VERSION}"
            ));
        }
    }

    let mut records = Vec::new();
    let mut damage: Option<Damage> = None;
    while let Some((head, after)) = rest.split_at_checked(8)
        && let Some((text, next)) = after.split_at_checked(number(&head[..4]) as usize)
    {
        let is_whole = crc32fast::hash(text) == number(&head[4..]);
        match serde_json::from_slice(text).ok().filter(|_| is_whole) {
            Some(record) => records.push(record),
            None => damage.get_or_insert(Damage { at: bytes.len() - rest.len(), lost: 0 }).lost += 1,
        }
        rest = next;
    }

    Ok((records, damage))
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use pharos_fs::Disk;

    use super::*;
    use crate::alerts::store::VersionedAlert;
    use crate::alerts::{Alert, End};

    fn alert(job: &str) -> Record {
        let labels = pharos_model::LabelSet::from_pairs([("job", job)]);
        let (annotations, generator_url) = Default::default();
        let end = End::ExpiresAt(9);
        let alert = Arc::new(Alert {
            labels,
            annotations,
            starts_at: 1,
            end,
            generator_url,
            updated_at: 2,
            offsets: Default::default(),
            rule_labels: None,
        });
        Record::Alert(VersionedAlert { version: 1, alert })
    }

    fn rows(records: &[Record]) -> Vec<u8> {
        write_rows(Vec::new(), records).unwrap().0
    }

    fn shown(records: &[Record]) -> String {
        serde_json::to_string(records).unwrap()
    }

    #[tokio::test]
    async fn written_alerts_survive_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let (mut journal, none) = Journal::open(Arc::new(Disk), dir.path()).unwrap();
        assert_eq!(none.len(), 0);
        journal.write(None, Vec::new(), Some(vec![alert("a")])).await.unwrap();
        journal.write(None, vec![alert("b"), alert("c")], None).await.unwrap();
        let (_, records) = Journal::open(Arc::new(Disk), dir.path()).unwrap();
        assert_eq!(shown(&records), shown(&[alert("a"), alert("b"), alert("c")]));
    }

    /// This happens when a client that has posted alerts disconnects.
    #[test]
    fn a_write_that_nobody_waits_for_any_more_does_not_undo_the_next() {
        let dir = tempfile::tempdir().unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async {
            let (mut journal, _) = Journal::open(Arc::new(Disk), dir.path()).unwrap();
            let many = vec![alert("long ago"); 20_000];
            assert!(journal.write(None, Vec::new(), Some(many)).now_or_never().is_none());
            journal.write(None, Vec::new(), Some(vec![alert("now")])).await.unwrap();
        });
        // Dropping the runtime waits for the writes in flight.
        drop(runtime);
        assert_eq!(shown(&Journal::open(Arc::new(Disk), dir.path()).unwrap().1), shown(&[alert("now")]));
    }

    #[tokio::test]
    async fn the_journal_is_rewritten_once_most_of_it_is_outdated() {
        let dir = tempfile::tempdir().unwrap();
        let (mut journal, _) = Journal::open(Arc::new(Disk), dir.path()).unwrap();
        let long = |name: char| alert(&name.to_string().repeat(1 << 20));
        journal.write(None, Vec::new(), Some(vec![long('a')])).await.unwrap();
        let mut rows = Vec::new();
        for (fresh, all) in [("bcde", "abcde"), ("f", "abcdef"), ("gh", "gh"), ("gggg", "gh"), ("h", "gh")] {
            let [fresh, all] = [fresh, all].map(|names| names.chars().map(long).collect());
            journal.write(None, fresh, journal.is_outgrown().then_some(all)).await.unwrap();
            rows.push(Journal::open(Arc::new(Disk), dir.path()).unwrap().1.len());
        }
        assert_eq!(rows, [5, 6, 8, 12, 2]);
    }

    /// The fixture was written by the first release that used this format.
    #[test]
    fn version_1_opens() {
        let (records, damage) = read(include_bytes!("../../testdata/notification-log-1")).unwrap();
        assert_eq!(damage, None);
        let Record::Entry(row) = &records[1] else { panic!("{records:?}") };
        let notified: Vec<_> = row.entry.notified.keys().map(ToString::to_string).collect();
        assert_eq!(notified, [r#"{alertname="Watchdog", cluster="try", severity="none"}"#]);
        assert_eq!((row.entry.version.flush, row.entry.version.step, row.schedule.unwrap().next), (1, 1, 2));
        let [_, _, Record::Alert(posted), Record::Alert(_), Record::Resolved(gone)] = &records[..] else {
            panic!("{records:?}")
        };
        let VersionedAlert { version, alert } = posted;
        assert_eq!((*version, alert.end), (2, End::TimesOutAt(1_798_072_508_000)));
        assert_eq!(alert.annotations.get("summary"), Some("by hand"));
        assert_eq!(gone.get("alertname"), Some("Gone"));
    }

    #[test]
    fn a_damaged_row_is_passed_over_and_a_torn_one_is_no_damage() {
        let mut bytes = [header(), rows(&[alert("a"), alert("b"), alert("c")])].concat();
        let second = HEADER_BYTES + rows(&[alert("a")]).len();
        bytes[second + 20] ^= 1;
        bytes.truncate(bytes.len() - 3);
        let (records, damage) = read(&bytes).unwrap();
        assert_eq!(shown(&records), shown(&[alert("a")]));
        assert_eq!(damage, Some(Damage { at: second, lost: 1 }));
    }

    #[test]
    fn files_of_others_are_refused() {
        assert_eq!(read(b"something else").unwrap_err(), "not a notification log");
        let newer = [MARK.as_slice(), &2u32.to_le_bytes()].concat();
        assert!(read(&newer).unwrap_err().starts_with("format version 2"), "{:?}", read(&newer));
    }
}
