//! The limits on the size and the contents of one request.

use pharos_config::label_limits::LabelLimits;

use crate::compression::BodyLimits;
use crate::native_histogram::COUNTS;

/// The limits on a single request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestLimits {
    pub body: BodyLimits,
    pub labels: LabelLimits,
    /// Maximum number of series.
    pub series_max: usize,
    /// Maximum number of samples.
    pub samples_max: usize,
    /// Maximum number of exemplars.
    pub exemplars_max: usize,
    /// Maximum total number of counts in all histograms. Each takes 8 bytes.
    pub histogram_counts_max: usize,
}

impl Default for RequestLimits {
    /// Returns the default limits: 32 MiB compressed, 64 MiB decompressed, 500,000 series, one million samples, 100,000
    /// exemplars, four million histogram counts, and [`LabelLimits::CEILING`].
    fn default() -> Self {
        Self {
            body: BodyLimits { compressed_bytes_max: 32 << 20, decompressed_bytes_max: 64 << 20 },
            labels: LabelLimits::CEILING,
            series_max: 500_000,
            samples_max: 1_000_000,
            exemplars_max: 100_000,
            histogram_counts_max: COUNTS.max,
        }
    }
}
