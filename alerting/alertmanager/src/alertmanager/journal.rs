//! The notification log and posted alerts on disk: a file that grows, and is written anew when most of it is outdated. Its bytes are in
//! `docs/format/notification-log.md`.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufWriter, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::task::{JoinHandle, spawn_blocking};
use tracing::warn;

use crate::dispatch::Record;

const NAME: &str = "notification-log";
const DRAFT: &str = "notification-log.fresh";
const DAMAGED: &str = "notification-log.damaged";
const MARK: &[u8; 8] = b"PHARNLOG";
const VERSION: u32 = 1;
const HEADER_BYTES: usize = 12;
const BUFFER_BYTES: usize = 64 << 10;
/// Below this size the file only grows.
const REWRITE_BYTES_MIN: u64 = 4 << 20;
/// It is looked at when it has grown to so many times its size after the last time, and written anew if most of it is outdated.
const GROWTH_MAX: u64 = 4;

#[derive(Debug)]
pub(super) struct Journal {
    dir: PathBuf,
    /// Missing until it is written for the first time, and after an error, so that it is written anew.
    file: Option<File>,
    bytes: u64,
    /// Alerts in it, outdated ones too.
    alerts: usize,
    /// After it was written anew.
    first_bytes: u64,
    /// Stays here where whoever waited for it has gone.
    in_flight: Option<JoinHandle<io::Result<Written>>>,
    /// Monotonic.
    pub(super) backoff_until: Duration,
}

#[derive(Debug)]
struct Written {
    file: File,
    bytes: u64,
    is_anew: bool,
}

#[derive(Debug, PartialEq, Eq)]
struct Damage {
    at: usize,
    lost: usize,
}

impl Journal {
    /// Reads what there is. Rows that are damaged are passed over, and the file is kept beside the new one.
    pub(super) fn open(dir: &Path) -> io::Result<(Self, Vec<Record>)> {
        fs::create_dir_all(dir)?;
        let path = dir.join(NAME);
        let bytes = match fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(error),
        };
        let (records, damage) = read(&bytes)
            .map_err(|reason| io::Error::new(io::ErrorKind::InvalidData, format!("{}: {reason}", path.display())))?;
        if let Some(Damage { at, lost }) = damage {
            let copy_path = dir.join(DAMAGED);
            fs::copy(&path, &copy_path)?;
            warn!(path = %path.display(), at, rows = lost, copy_path = %copy_path.display(), "the notification log is damaged: receivers may be told again what these rows said");
        }
        let journal = Self {
            dir: dir.to_owned(),
            file: None,
            bytes: 0,
            alerts: 0,
            first_bytes: 0,
            in_flight: None,
            backoff_until: Duration::ZERO,
        };
        Ok((journal, records))
    }

    /// Whether [`Self::write`] is to know everything.
    pub(super) fn is_outgrown(&self) -> bool {
        self.file.is_none() || (self.bytes > REWRITE_BYTES_MIN && self.bytes > GROWTH_MAX * self.first_bytes)
    }

    /// Returns once the records are on disk; `all` takes the place of what is there, unless most of that still holds.
    pub(super) async fn write(&mut self, fresh: Vec<Record>, mut all: Option<Vec<Record>>) -> io::Result<()> {
        if self.file.is_some() && all.take_if(|all| self.alerts < 2 * alerts(all)).is_some() {
            self.first_bytes = self.bytes / 2;
        }
        if fresh.is_empty() && all.is_none() {
            return Ok(());
        }
        if let Some(before) = &mut self.in_flight {
            // It would put what it has in the place of this.
            let _ = before.await;
        }
        let count = alerts(all.as_ref().unwrap_or(&fresh));
        let dir = self.dir.clone();
        let file = self.file.take();
        let work = move || match (file, all) {
            (Some(file), None) => {
                let (file, bytes) = write_rows(file, &fresh)?;
                file.sync_data()?;
                Ok(Written { file, bytes, is_anew: false })
            }
            (_, all) => {
                let (file, bytes) = replace(&dir, &all.unwrap_or(fresh))?;
                Ok(Written { file, bytes, is_anew: true })
            }
        };
        let written = self.in_flight.insert(spawn_blocking(work)).await;
        self.in_flight = None;
        let Written { file, bytes, is_anew } = written.map_err(io::Error::other)??;
        self.file = Some(file);
        self.bytes = if is_anew { bytes } else { self.bytes + bytes };
        self.alerts = if is_anew { count } else { self.alerts + count };
        self.first_bytes = if is_anew { bytes } else { self.first_bytes };
        Ok(())
    }
}

fn replace(dir: &Path, records: &[Record]) -> io::Result<(File, u64)> {
    let draft = dir.join(DRAFT);
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).open(&draft)?;
    file.write_all(&header())?;
    let (file, bytes) = write_rows(file, records)?;
    file.sync_all()?;
    fs::rename(&draft, dir.join(NAME))?;
    File::open(dir)?.sync_all()?;
    Ok((file, HEADER_BYTES as u64 + bytes))
}

/// So many are in the records, and make up most of their bytes.
fn alerts(records: &[Record]) -> usize {
    let of = |record: &Record| if let Record::Entry(row) = record { 1 + row.entry.notified.len() } else { 1 };
    records.iter().map(of).sum()
}

fn header() -> Vec<u8> {
    [MARK.as_slice(), &VERSION.to_le_bytes()].concat()
}

/// Each row: length, CRC-32, JSON. Answers with how many bytes they take. Only one row is in memory at a time: all of them are as much as
/// everything that the node knows.
fn write_rows<W: io::Write>(to: W, records: &[Record]) -> io::Result<(W, u64)> {
    let (mut to, mut text, mut bytes) = (BufWriter::with_capacity(BUFFER_BYTES, to), Vec::new(), 0);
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

/// A row that the end of the file cuts off was never acknowledged, and is no damage.
fn read(bytes: &[u8]) -> Result<(Vec<Record>, Option<Damage>), String> {
    let Some((header, mut rest)) = bytes.split_at_checked(HEADER_BYTES) else { return Ok((Vec::new(), None)) };
    let number = |bytes: &[u8]| u32::from_le_bytes(bytes.try_into().expect("four bytes"));
    if !header.starts_with(MARK) {
        return Err("this is no notification log".to_owned());
    }
    match number(&header[8..]) {
        VERSION => {}
        other => {
            return Err(format!("format version {other}, this program reads {VERSION}: a newer one has written it"));
        }
    }
    let (mut records, mut damage): (_, Option<Damage>) = (Vec::new(), None);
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
    use std::sync::Arc;

    use futures::FutureExt;

    use super::*;
    use crate::alerts::store::VersionedAlert;
    use crate::alerts::{Alert, End};

    fn alert(job: &str) -> Record {
        let labels = pharos_model::LabelSet::from_pairs([("job", job)]);
        let (annotations, generator_url) = Default::default();
        let end = End::ExpiresAt(9);
        let alert = Arc::new(Alert { labels, annotations, starts_at: 1, end, generator_url, updated_at: 2 });
        Record::Alert(VersionedAlert { version: 1, alert })
    }

    fn rows(records: &[Record]) -> Vec<u8> {
        write_rows(Vec::new(), records).unwrap().0
    }

    fn shown(records: &[Record]) -> String {
        serde_json::to_string(records).unwrap()
    }

    #[tokio::test]
    async fn what_is_written_is_there_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let (mut journal, none) = Journal::open(dir.path()).unwrap();
        assert_eq!(none.len(), 0);
        journal.write(Vec::new(), Some(vec![alert("a")])).await.unwrap();
        journal.write(vec![alert("b"), alert("c")], None).await.unwrap();
        let (_, records) = Journal::open(dir.path()).unwrap();
        assert_eq!(shown(&records), shown(&[alert("a"), alert("b"), alert("c")]));
    }

    /// As where a client gives up that has posted alerts.
    #[test]
    fn a_write_that_nobody_waits_for_any_more_does_not_undo_the_next() {
        let dir = tempfile::tempdir().unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async {
            let (mut journal, _) = Journal::open(dir.path()).unwrap();
            let many = vec![alert("long ago"); 20_000];
            assert!(journal.write(Vec::new(), Some(many)).now_or_never().is_none());
            journal.write(Vec::new(), Some(vec![alert("now")])).await.unwrap();
        });
        // Ends with what is under way.
        drop(runtime);
        assert_eq!(shown(&Journal::open(dir.path()).unwrap().1), shown(&[alert("now")]));
    }

    #[tokio::test]
    async fn it_is_written_anew_once_most_of_it_is_outdated() {
        let dir = tempfile::tempdir().unwrap();
        let (mut journal, _) = Journal::open(dir.path()).unwrap();
        let long = |name: char| alert(&name.to_string().repeat(1 << 20));
        journal.write(Vec::new(), Some(vec![long('a')])).await.unwrap();
        let mut rows = Vec::new();
        for (fresh, all) in [("bcde", "abcde"), ("f", "abcdef"), ("gh", "gh"), ("gggg", "gh"), ("h", "gh")] {
            let [fresh, all] = [fresh, all].map(|names| names.chars().map(long).collect());
            journal.write(fresh, Some(all).filter(|_| journal.is_outgrown())).await.unwrap();
            rows.push(Journal::open(dir.path()).unwrap().1.len());
        }
        assert_eq!(rows, [5, 6, 8, 12, 2]);
    }

    /// A node of the first release with this format has written it.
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
        assert_eq!(read(b"something else").unwrap_err(), "this is no notification log");
        let newer = [MARK.as_slice(), &2u32.to_le_bytes()].concat();
        assert!(read(&newer).unwrap_err().starts_with("format version 2"), "{:?}", read(&newer));
    }
}
