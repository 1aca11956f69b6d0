//! Repairs a manifest whose files another cluster has deleted, with the files that it wrote in their place.

use pharos_model::TimeRange;

use super::{FileEntry, LostSamples, Manifest, imported_span, logical_files};

impl Manifest {
    /// Replaces the `missing` files with those of `later` that have samples of their time. Returns false if they
    /// certainly lack some samples, which are then recorded as lost.
    pub(crate) fn substitute(&mut self, missing: &[FileEntry], later: &Self) -> bool {
        let complete_until_ms = self.complete_until_ms();
        let lost_before = self.lost.len();
        let times = |file: &FileEntry| TimeRange::new(file.min_ts, file.max_ts);
        let incomplete = logical_files(&self.files).filter(|shards| shards.iter().any(|shard| missing.contains(shard)));
        let incomplete: Vec<_> = incomplete.map(FileEntry::from_shards).collect();

        for files in [&mut self.files, &mut self.downsampled] {
            files.retain(|file| !missing.contains(file));
        }

        for file in later.all_files().filter(|file| missing.iter().any(|gone| times(gone).overlaps(times(file)))) {
            let mut file = file.clone();
            // The head has samples of these blocks that the other cluster never saw, so they must not appear sealed.
            if Some(file.end_ms) > complete_until_ms {
                let span = imported_span(file.max_ts);
                (file.start_ms, file.end_ms) = (span.start_ms, span.end_ms);
            }
            if self.all_files().all(|known| known.key != file.key) {
                self.insert(&file);
            }
        }

        let substitutes: Vec<_> = logical_files(&later.files).map(FileEntry::from_shards).collect();
        for gone in &incomplete {
            let contains = |file: &FileEntry| {
                file.min_ts <= gone.min_ts && gone.max_ts <= file.max_ts && gone.samples <= file.samples
            };
            // A file that awaits a deletion shrinks when it is rewritten.
            if !self.has_tombstone_for(gone) && !substitutes.iter().any(contains) {
                self.lost.push(LostSamples { min_ts: gone.min_ts, max_ts: gone.max_ts, samples: gone.samples });
            }
        }

        let is_replaced = |gone: &FileEntry| {
            let contains = |file: &FileEntry| file.min_ts <= gone.min_ts && gone.max_ts <= file.max_ts;
            missing.iter().any(|raw| gone.is_copy_of(raw))
                || self.has_tombstone_for(gone)
                || later.all_files().any(contains)
        };
        let unreplaced: Vec<_> =
            missing.iter().filter(|gone| gone.has_imported_windows() || !is_replaced(gone)).collect();
        self.record_lost_windows(unreplaced);

        self.forget_imports_of(missing);
        self.lost.len() == lost_before
    }
}
