//! Turns the recorded scrapes of one host into the remote write requests of many.

use std::path::Path;

use anyhow::{Result, ensure};
use bytes::Bytes;

use crate::versus::data::{label_fields, series_fields};
use crate::versus::scrapes::{read_scrapes, samples_of};

/// Hosts that all report the same values.
pub(super) struct RecordedFleet {
    /// The encoded labels of each series, host by host.
    labels: Vec<Vec<u8>>,
    /// The values of one host's series in each round.
    values: Vec<Vec<f64>>,
}

/// Returns the `instance` label of a host.
pub(super) fn instance(host: usize) -> String {
    format!("host-{host:05}:9100")
}

impl RecordedFleet {
    pub(super) fn read(archive: &Path, hosts: usize, rounds_max: usize) -> Result<Self> {
        let scrapes = read_scrapes(archive)?;
        let values: Vec<Vec<f64>> = scrapes
            .iter()
            .take(rounds_max.max(1))
            .map(|text| samples_of(text).map(|(_, value)| value).collect())
            .collect();
        let is_regular = !values.is_empty() && values.iter().all(|round| round.len() == values[0].len());
        ensure!(is_regular, "the scrapes in {} differ in their series", archive.display());
        let mut labels = Vec::new();
        for instance in (0..hosts).map(instance) {
            for (mut own, _) in samples_of(&scrapes[0]) {
                own.retain(|(_, value)| !value.is_empty());
                own.extend([("instance", instance.as_str()), ("job", "node")]);
                own.sort_unstable();
                labels.push(label_fields(own));
            }
        }
        Ok(Self { labels, values })
    }

    pub(super) fn rounds(&self) -> usize {
        self.values.len()
    }

    pub(super) fn series(&self) -> usize {
        self.labels.len()
    }

    /// Returns the compressed requests that carry one sample of every series.
    pub(super) fn round(&self, round: usize, ts: i64, samples_per_request: usize) -> Result<Vec<Bytes>> {
        let mut values = self.values[round].iter().cycle();
        let request = |series: &[Vec<u8>]| {
            let mut body = Vec::new();
            series.iter().zip(&mut values).for_each(|(labels, value)| series_fields(&mut body, labels, [(ts, *value)]));
            Ok(snap::raw::Encoder::new().compress_vec(&body)?.into())
        };
        self.labels.chunks(samples_per_request.max(1)).map(request).collect()
    }
}
