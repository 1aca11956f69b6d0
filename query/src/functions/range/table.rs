//! The table of all range vector functions. A new function needs a line here and match arms in the kernels of this
//! directory.

use pharos_promql::FunctionId;
use pharos_storage::select::Aggregate;

/// The accuracy of a result that is computed from downsampled samples.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Accuracy {
    /// Equal to the raw result if the evaluation times are multiples of the resolution.
    Exact,
    /// Equal to the raw result if both the evaluation times and the range are multiples of the resolution.
    ExactForWholeWindows,
    /// Equal to the raw result if the range is a multiple of the resolution or slightly longer, and [`Aggregate::Ends`]
    /// is read. Otherwise the same as [`Self::Near`].
    ExactByEnds,
    /// Approximate. The error is limited to the downsampled windows at both ends of the range, or to the last digits of
    /// a sum.
    Near,
    /// Only a rough estimate, for which downsampled data is read only where the raw samples have expired.
    Rough,
}

macro_rules! range_functions {
    ($( $(#[$doc:meta])* $number:literal = $name:ident $(($accuracy:ident, $aggregate:ident))?, )*) => {
        /// A range vector function. `absent_over_time` is not listed, because it is the complement of
        /// [`RangeFunction::PresentOverTime`] over all series.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum RangeFunction {
            $( $(#[$doc])* $name = $number, )*
        }

        impl RangeFunction {
            /// Returns the range function for a PromQL function, or `None` if it does not take a range vector.
            pub(crate) fn of(id: FunctionId) -> Option<Self> {
                match id {
                    $( FunctionId::$name => Some(Self::$name), )*
                    _ => None,
                }
            }

            /// Returns the function with the given wire number.
            pub(crate) fn numbered(number: u8) -> Option<Self> {
                match number {
                    $( $number => Some(Self::$name), )*
                    _ => None,
                }
            }

            /// Returns the function's accuracy on downsampled data and the aggregate that it reads, or `None` if it
            /// needs raw samples.
            pub(crate) fn downsampled(self) -> Option<(Accuracy, Aggregate)> {
                match self {
                    $( Self::$name => None$(.or(Some((Accuracy::$accuracy, Aggregate::$aggregate))))?, )*
                }
            }
        }
    };
}

// Each line has the wire number, which must never change, the name and, if the function supports downsampled data, its
// accuracy and aggregate.
range_functions! {
    0 = Rate(ExactByEnds, Last),
    1 = Increase(ExactByEnds, Last),
    2 = Delta(ExactByEnds, Last),
    3 = Irate(Rough, Last),
    4 = Idelta,
    5 = Resets,
    6 = Changes,
    7 = Deriv,
    /// `predict_linear`, whose parameter is the number of seconds to predict ahead.
    8 = PredictLinear,
    9 = AvgOverTime(Near, Sum),
    10 = MinOverTime(ExactForWholeWindows, Min),
    11 = MaxOverTime(ExactForWholeWindows, Max),
    12 = SumOverTime(Near, Sum),
    13 = CountOverTime(ExactForWholeWindows, Sum),
    14 = LastOverTime(Exact, Last),
    15 = FirstOverTime(Rough, Last),
    16 = PresentOverTime(Exact, Last),
    17 = StddevOverTime,
    18 = StdvarOverTime,
    /// `quantile_over_time`, whose parameter is the quantile.
    19 = QuantileOverTime,
    20 = MadOverTime,
    21 = TsOfMinOverTime,
    22 = TsOfMaxOverTime,
    23 = TsOfLastOverTime(Exact, Last),
    24 = TsOfFirstOverTime(Rough, Last),
    /// `double_exponential_smoothing`, whose parameters are the smoothing factor and the trend factor.
    25 = DoubleExponentialSmoothing,
    /// `integral`, whose parameter selects the rule of integration, from 0 to 2.
    26 = Integral,
}
