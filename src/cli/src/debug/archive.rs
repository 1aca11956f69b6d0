//! A compressed tar archive whose files are all in one folder.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;

/// Only the owner may read the files, because they have the names of hosts and the text of queries.
const MODE: u32 = 0o600;

pub(super) struct Archive {
    files: tar::Builder<GzEncoder<Vec<u8>>>,
    folder: String,
    unix_seconds: u64,
}

impl Archive {
    pub(super) fn new(folder: String, unix_seconds: u64) -> Self {
        Self { files: tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default())), folder, unix_seconds }
    }

    pub(super) fn add(&mut self, path: &str, content: &[u8]) -> io::Result<()> {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(MODE);
        header.set_mtime(self.unix_seconds);
        self.files.append_data(&mut header, format!("{}/{path}", self.folder), content)
    }

    pub(super) fn write_to(self, mut output: impl Write) -> io::Result<()> {
        output.write_all(&self.files.into_inner()?.finish()?)?;
        output.flush()
    }

    /// Writes a new file, and leaves none behind if that fails.
    pub(super) fn create_file(self, path: &Path) -> io::Result<()> {
        let file = File::options().write(true).create_new(true).mode(MODE).open(path)?;
        self.write_to(file).inspect_err(|_| drop(std::fs::remove_file(path)))
    }
}
