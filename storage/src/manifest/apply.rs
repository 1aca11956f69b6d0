//! Applies an [`Edit`] to a manifest, which gives its next version.

use pharos_model::TimestampMs;

use super::{Edit, FileEntry, Manifest, Retired};

impl Manifest {
    /// Returns the next version with `edit` applied, or `None` if the edit is already applied or no longer applicable.
    pub fn apply(&self, edit: &Edit, now_ms: TimestampMs) -> Option<Self> {
        let mut next = self.clone();
        next.version += 1;
        if self.leader.is_none() {
            next.files.iter_mut().chain(&mut next.downsampled).for_each(FileEntry::narrow);
        }

        match edit {
            Edit::AddFile(file) => {
                if self.covers(file.span(), file.level) {
                    return None;
                }
                next.insert(file);
            }
            Edit::AddShards(shards) => {
                if shards.first().is_none_or(|first| self.covers(first.span(), first.level)) {
                    return None;
                }
                shards.iter().for_each(|shard| next.insert(shard));
            }
            Edit::AddLateFiles(files) => {
                if files.first().is_none_or(|first| self.files.contains(first)) {
                    return None;
                }
                files.iter().for_each(|file| next.insert_late(file.clone()));
            }
            Edit::RemoveFiles(keys) => {
                if next.retire(&self.with_copies(keys), now_ms) == 0 {
                    return None;
                }
            }
            Edit::RemoveRaw(keys) | Edit::RemoveByRules { keys, .. } => {
                if next.retire(keys, now_ms) == 0 {
                    return None;
                }
            }
            Edit::TakeOut(keys) => {
                if next.take_out(keys) == 0 {
                    return None;
                }
            }
            Edit::Replace { keys, by, downsampled, .. } => {
                if !keys.iter().all(|key| self.all_files().any(|file| file.key == *key)) {
                    return None;
                }
                next.retire(&self.with_copies(keys), now_ms);
                by.iter().chain(downsampled).for_each(|file| next.insert(file));
            }
            Edit::Import { files, block, from, to } => {
                if self.import_position(block) != *from {
                    return None;
                }
                files.iter().for_each(|file| next.insert(file));
                next.imports.insert(block.clone(), *to);
            }
            Edit::Delete { matchers, range } => next.add_tombstone(matchers, *range),
            Edit::Exchange { read_at_version, metrics, range, file } => {
                if *read_at_version != self.version {
                    return None;
                }
                metrics.chunks(1).for_each(|matchers| next.add_tombstone(matchers, *range));
                if let Some(file) = file {
                    next.insert_late(FileEntry { read_at_version: next.version, ..file.clone() });
                }
            }
            Edit::NothingDeleted { keys, version } => {
                let keys = self.with_copies(keys);
                let files = next.files.iter_mut().chain(&mut next.downsampled).filter(|file| keys.contains(&file.key));
                files.for_each(|file| file.read_at_version = file.read_at_version.max(*version));
            }
            Edit::Fence => {}
        }

        next.forget_imports(self, edit);
        next.drop_idle_tombstones();
        Some(next)
    }

    pub(super) fn insert(&mut self, file: &FileEntry) {
        let files = if file.resolution_ms == 0 { &mut self.files } else { &mut self.downsampled };
        let key = |file: &FileEntry| (file.start_ms, file.level, file.resolution_ms);
        let mut position = files.partition_point(|other| key(other) < key(file));
        if !file.is_imported() {
            // Ended series were stored first, and keep precedence for a timestamp that both files have.
            let is_earlier = |other: &&FileEntry| other.start_ms == file.start_ms && other.has_ended_series();
            position += files[position..].iter().take_while(is_earlier).count();
        }
        files.insert(position, file.clone());
        // The key may be retired if the same owner wrote and lost this file before its Raft group was recreated.
        self.retired.retain(|retired| retired.key != file.key && retired.key != file.index_key());
    }

    fn insert_late(&mut self, file: FileEntry) {
        let position = self.files.partition_point(|other| other.start_ms <= file.start_ms);
        self.files.insert(position, file);
    }

    /// Returns `keys` plus the keys of the downsampled files of those files.
    fn with_copies(&self, keys: &[String]) -> Vec<String> {
        let files: Vec<_> = self.files.iter().filter(|file| keys.contains(&file.key)).collect();
        let copies = self.downsampled.iter().filter(|copy| files.iter().any(|file| copy.is_copy_of(file)));
        keys.iter().cloned().chain(copies.map(|copy| copy.key.clone())).collect()
    }

    /// Removes the files with these keys and retires their objects. Returns the number of removed files.
    fn retire(&mut self, keys: &[String], now_ms: TimestampMs) -> usize {
        let mut gone = Vec::new();
        for files in [&mut self.files, &mut self.downsampled] {
            gone.extend(files.extract_if(.., |file| keys.contains(&file.key)));
        }
        let objects = gone.iter().flat_map(|file| [file.key.clone(), file.index_key()]);
        self.retired.extend(objects.map(|key| Retired { key, since_ms: now_ms }));
        gone.len()
    }
}
