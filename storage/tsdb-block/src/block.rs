//! Opens the directory of a block.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use crate::{BlockError, Index, Meta, Reason, Segments, Tombstones};

/// An open block.
#[derive(Clone, Debug)]
pub struct Block {
    pub path: PathBuf,
    pub meta: Meta,
    /// The total size of the index and chunk files, in bytes.
    pub bytes: u64,
}

/// The index and the tombstones of a block.
#[derive(Debug)]
pub struct BlockFiles {
    pub index: Index<File>,
    pub tombstones: Tombstones,
}

impl Block {
    /// Opens a block, reading only `meta.json`.
    pub fn open(path: &Path) -> Result<Self, BlockError> {
        let file = path.join("meta.json");
        let text = fs::read(&file).map_err(|error| Reason::from(error).in_file(&file))?;
        let meta = Meta::decode(&text).map_err(|reason| reason.in_file(&file))?;
        let files = chunk_files(path)?.into_iter().chain([path.join("index")]);
        let bytes = files.filter_map(|file| fs::metadata(file).ok()).map(|file| file.len()).sum();
        Ok(Self { path: path.to_owned(), meta, bytes })
    }

    pub fn files(&self) -> Result<BlockFiles, BlockError> {
        let index = self.path.join("index");
        let index = Index::open(open(&index)?, &index)?;
        let tombstones = self.path.join("tombstones");
        let tombstones = match fs::read(&tombstones) {
            Ok(bytes) => Tombstones::decode(&bytes).map_err(|reason| reason.in_file(&tombstones))?,
            // Blocks written by Thanos have no tombstones file.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Tombstones::default(),
            Err(error) => return Err(Reason::from(error).in_file(&tombstones)),
        };
        Ok(BlockFiles { index, tombstones })
    }

    /// Fails if the block has chunks, but none within its times. Readers would ignore all of its samples.
    pub fn check_times(&self, files: &BlockFiles) -> Result<(), BlockError> {
        let mut has_chunks = false;
        for (_, series) in files.index.series().flatten() {
            if series.chunks.iter().any(|chunk| chunk.min_ts < self.meta.max_time && self.meta.min_time <= chunk.max_ts)
            {
                return Ok(());
            }
            has_chunks |= !series.chunks.is_empty();
        }
        let reason = Reason::Malformed("no sample is between minTime and maxTime, which must be in milliseconds");
        if has_chunks { Err(reason.in_file(&self.path.join("meta.json"))) } else { Ok(()) }
    }

    /// Opens the block's chunk files for use by one reader.
    pub fn segments(&self) -> Result<Segments<File>, BlockError> {
        let files = chunk_files(&self.path)?;
        Segments::open(files.into_iter().map(|path| Ok((path.clone(), open(&path)?))).collect::<Result<_, _>>()?)
    }
}

fn open(path: &Path) -> Result<File, BlockError> {
    File::open(path).map_err(|error| Reason::from(error).in_file(path))
}

/// Returns the chunk files in order. Their names are numbers of equal length, so sorting by name is sufficient.
fn chunk_files(path: &Path) -> Result<Vec<PathBuf>, BlockError> {
    let is_number = |name: &Path| {
        name.file_name()
            .and_then(|name| name.to_str())
            .is_some_and(|name| name.bytes().all(|byte| byte.is_ascii_digit()))
    };
    Ok(entries(&path.join("chunks"))?.into_iter().filter(|path| is_number(path)).collect())
}

/// Returns the entries of a directory, sorted by name.
fn entries(folder: &Path) -> Result<Vec<PathBuf>, BlockError> {
    let fail = |error: io::Error| Reason::from(error).in_file(folder);
    let mut entries = Vec::new();
    for entry in fs::read_dir(folder).map_err(fail)? {
        entries.push(entry.map_err(fail)?.path());
    }
    entries.sort_unstable();
    Ok(entries)
}

/// Returns the block directories at a path: the directory itself if it is a block, or else its direct subdirectories,
/// as in a Prometheus data directory. Leftovers of a compaction or deletion, whose names have a suffix, are skipped. So
/// are blocks that Thanos or Mimir have marked for deletion, because larger blocks contain their data.
pub fn blocks_below(folder: &Path) -> Result<Vec<PathBuf>, BlockError> {
    let is_block = |path: &Path| path.join("meta.json").is_file() && !path.join("deletion-mark.json").exists();
    if is_block(folder) {
        return Ok(vec![folder.to_owned()]);
    }
    Ok(entries(folder)?.into_iter().filter(|path| path.extension().is_none() && is_block(path)).collect())
}
