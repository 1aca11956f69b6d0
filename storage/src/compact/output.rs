//! Writes the output of a job to the store: one file or its shards, each with its downsampled files. Commits nothing.

use roaring::RoaringBitmap;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::encode::encode;
use super::job::Job;
use super::{CompactError, Compactor, rewrite_downsampled};
use crate::datafile::{UploadWriter, write_together};
use crate::manifest::FileEntry;
use crate::read::{CancelCheck, ReadError, run_blocking};
use crate::retention::SeriesCutoff;
use crate::select::{SelectedFile, SeriesInOrder};

/// What a job has written.
#[derive(Debug)]
pub(super) struct Output {
    /// The files of all resolutions. There are none if no sample is left.
    pub files: Vec<FileEntry>,
    pub expired_samples: u64,
}

impl Compactor {
    pub(super) async fn write(
        &self,
        job: &mut Job,
        opened: Vec<SelectedFile>,
        shard_bytes: Option<usize>,
    ) -> Result<Output, CompactError> {
        if job.files[0].resolution_ms > 0 {
            return Ok(Output { files: self.write_downsampled(job, opened).await?, expired_samples: 0 });
        }
        let cutoff = self.retention.as_ref().map(|retention| &retention.cutoff);
        let cutoff_of = |file| cutoff.filter(|cutoff| !cutoff.protects(&job.manifest, file)).cloned();
        let cutoffs: Vec<_> = job.files.iter().map(cutoff_of).collect();
        let (opened, expired_samples) = leave_out(cutoffs, opened).await?;
        let series = SeriesInOrder::new(self.catalog.bucket().clone(), Handle::current(), opened);
        let mut files = self.write_series(job, series, shard_bytes).await?;
        set_span(job, &mut files);
        Ok(Output { files, expired_samples })
    }

    /// Writes one shard after another, so that only one has its index in memory.
    async fn write_series(
        &self,
        job: &mut Job,
        series: SeriesInOrder,
        shard_bytes: Option<usize>,
    ) -> Result<Vec<FileEntry>, CompactError> {
        let mut files = Vec::new();
        let mut remaining = Some(series);
        let mut shard = 0;
        while let Some(series) = remaining {
            let keys = job.begin_output(shard_bytes.map(|_| shard), &self.resolutions_ms);
            let resolutions_ms = self.resolutions_ms.clone();

            let (sender, receiver) = oneshot::channel();
            let encode = move |sinks, caller: &CancelCheck| {
                let (summaries, rest) = encode(series, sinks, &resolutions_ms, shard_bytes, caller)?;
                // The receiver is gone only if the job was cancelled.
                _ = sender.send(rest);
                Ok(summaries)
            };

            let written = write_together::<CompactError>(self.catalog.bucket(), &keys, encode).await?;
            files.extend(job.entries(keys, &written, [&[0], &self.resolutions_ms[..]].concat()));
            remaining = receiver.await.expect("an encoder that succeeds returns the remaining series");
            shard += 1;
        }
        Ok(files)
    }

    /// Writes one file for each resolution of the inputs.
    async fn write_downsampled(
        &self,
        job: &mut Job,
        mut opened: Vec<SelectedFile>,
    ) -> Result<Vec<FileEntry>, CompactError> {
        let mut files = Vec::new();
        while let Some(resolution_ms) = opened.first().map(|file| file.resolution_ms) {
            let inputs: Vec<_> = opened.extract_if(.., |file| file.resolution_ms == resolution_ms).collect();
            let series = SeriesInOrder::from_downsampled(self.catalog.bucket().clone(), Handle::current(), inputs);
            let encode = move |mut sinks: Vec<UploadWriter>, caller: &CancelCheck| {
                Ok(vec![rewrite_downsampled::rewrite(series, resolution_ms, sinks.remove(0), caller)?])
            };

            let keys = vec![job.begin_downsampled_output(resolution_ms)];
            let written = write_together::<CompactError>(self.catalog.bucket(), &keys, encode).await?;
            files.extend(job.entries(keys, &written, [resolution_ms]));
        }

        // A rewritten file keeps its span, so that it stays as old as the other resolutions of its samples.
        if !job.is_rewrite() {
            set_span(job, &mut files);
        }
        Ok(files)
    }
}

/// One span makes the files of a job stay adjacent in the manifest, and its shards expire together.
fn set_span(job: &Job, files: &mut [FileEntry]) {
    let span = job.span(files.iter().map(|file| file.max_ts).max().unwrap_or_default());
    for file in files {
        file.start_ms = span.start_ms;
        file.end_ms = span.end_ms;
    }
}

/// Returns the expired rows of each file and the total number of samples in those rows. `cutoffs` has one entry per
/// file, which is `None` if all of its rows must stay.
async fn leave_out(
    cutoffs: Vec<Option<SeriesCutoff>>,
    files: Vec<SelectedFile>,
) -> Result<(Vec<(SelectedFile, RoaringBitmap)>, u64), ReadError> {
    run_blocking(move || {
        let mut samples = 0;
        let of_file = |(file, cutoff): (SelectedFile, Option<SeriesCutoff>)| {
            let (rows, out) = cutoff.map_or_else(Default::default, |cutoff| cutoff.expired_rows(file.file.index()));
            samples += out;
            (file, rows)
        };
        let files = files.into_iter().zip(cutoffs).map(of_file).collect();
        Ok((files, samples))
    })
    .await
}
