//! PromQL functions as pure kernels, independent of plans, DataFusion, I/O and the clock.
//!
//! # Contract with the calling operators
//! - Kernels work **row by row**. One call handles one series (or one group of buckets) for every step of a [`Grid`].
//! - A kernel reads raw samples ([`Samples`]) or a row of steps ([`StepValues`]) and writes a row ([`StepWriter`]). The
//!   caller passes `present` with all bits cleared. The kernel sets the bits of the steps that have a value and leaves
//!   the other values undefined. Bits at `n` and above stay clear.
//! - Range functions ([`RangeKernel`]) get the samples of one series in ascending time order, with unique timestamps
//!   and without staleness markers. The samples must cover [`RangeWindow::read_range`]. Extra samples on either side
//!   are harmless.
//! - Math functions ([`MathKernel`]) modify a row in place. Date ([`date::Civil`]) and bucket ([`buckets`]) functions
//!   take one value at a time. [`LabelKernel`] changes labels.
//! - A scalar argument is a [`ScalarArg`], which is either constant or has one value per step.
//! - Warnings and infos go to [`FunctionAnnotations`] as text with the metric name but without a position. The operator
//!   adds the position of the argument that the annotation refers to. The annotations of one call are already
//!   deduplicated.
//! - Kernels compute only values. The operator drops or keeps the metric name ([`RangeFunction::keeps_name`]).
//! - Most kernels see only float samples. Native histogram support is in [`histogram`], and a series that may hold both
//!   kinds goes through [`RangeKernel::eval_series`].
//!
//! Results are bit-identical to those of Prometheus wherever the order of operations is the same (Neumaier sums, the
//! switch to incremental means, Welford's variance, extrapolation). They differ only through the standard library's
//! transcendental functions.

pub mod error;
pub mod function_annotation;
pub mod grid;

pub mod histogram;
pub mod range;

mod extrapolation;
mod start_resets;

pub mod date;
pub mod labels;
pub mod math;

pub mod buckets;
pub mod kahan;
pub mod quantile;

pub mod annotations;

pub use buckets::Bucket;
pub use error::FunctionError;
pub use function_annotation::{FunctionAnnotation, FunctionAnnotations, Severity};
pub use grid::{Grid, Samples, ScalarArg, StepValues, StepWriter};
pub use histogram::{HistogramSamples, HistogramStat, HistogramSteps, PointsOut, SeriesSamples};
pub use labels::LabelKernel;
pub use math::MathKernel;
pub use range::{Accuracy, RangeFunction, RangeKernel, RangeWindow, Selection, SeriesContext};
