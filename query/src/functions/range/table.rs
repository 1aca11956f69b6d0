//! The table of all functions of one range vector. A new one is a line here, and its arms in the kernels of this folder.

use pharos_promql::FunctionId;
use pharos_storage::select::Aggregate;

/// Of an answer from downsampled samples.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Accuracy {
    /// The same, where evaluation times are multiples of the resolution.
    Exact,
    /// The same, where the range is a multiple of it, too.
    ExactForWholeWindows,
    /// The same, where the range is a multiple of it or a little more, and [`Aggregate::Ends`] are read. Else as [`Self::Near`].
    ExactByEnds,
    /// Differs by what the windows at both ends of the range have, or in the last digits of a sum.
    Near,
}

macro_rules! range_functions {
    ($( $(#[$doc:meta])* $number:literal = $name:ident $(($accuracy:ident, $aggregate:ident))?, )*) => {
        /// `absent_over_time` is left out: it is the complement of [`RangeFunction::PresentOverTime`] over all series.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum RangeFunction {
            $( $(#[$doc])* $name = $number, )*
        }

        impl RangeFunction {
            /// The one of the same name as a function of the language, if that takes a range vector.
            pub(crate) fn of(id: FunctionId) -> Option<Self> {
                match id {
                    $( FunctionId::$name => Some(Self::$name), )*
                    _ => None,
                }
            }

            /// The one that another node names.
            pub(crate) fn numbered(number: u8) -> Option<Self> {
                match number {
                    $( $number => Some(Self::$name), )*
                    _ => None,
                }
            }

            /// How right its answer from downsampled samples is, and what it reads of them; `None` where it needs all samples.
            pub(crate) fn downsampled(self) -> Option<(Accuracy, Aggregate)> {
                match self {
                    $( Self::$name => None$(.or(Some((Accuracy::$accuracy, Aggregate::$aggregate))))?, )*
                }
            }
        }
    };
}

// The number between nodes, which never changes; the name; what it makes of downsampled samples, if anything.
range_functions! {
    0 = Rate(ExactByEnds, Last),
    1 = Increase(ExactByEnds, Last),
    2 = Delta(ExactByEnds, Last),
    3 = Irate,
    4 = Idelta,
    5 = Resets,
    6 = Changes,
    7 = Deriv,
    /// Parameter: seconds ahead.
    8 = PredictLinear,
    9 = AvgOverTime(Near, Sum),
    10 = MinOverTime(ExactForWholeWindows, Min),
    11 = MaxOverTime(ExactForWholeWindows, Max),
    12 = SumOverTime(Near, Sum),
    13 = CountOverTime(ExactForWholeWindows, Sum),
    14 = LastOverTime(Exact, Last),
    15 = FirstOverTime,
    16 = PresentOverTime(Exact, Last),
    17 = StddevOverTime,
    18 = StdvarOverTime,
    /// Parameter: the quantile.
    19 = QuantileOverTime,
    20 = MadOverTime,
    21 = TsOfMinOverTime,
    22 = TsOfMaxOverTime,
    23 = TsOfLastOverTime(Exact, Last),
    24 = TsOfFirstOverTime,
    /// Parameters: smoothing factor, trend factor.
    25 = DoubleExponentialSmoothing,
    /// Parameter: the rule of integration, 0 to 2.
    26 = Integral,
}
