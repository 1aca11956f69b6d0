//! The functions that corrections insert. Like a cast, a conversion leaves the name of its argument unchanged.

use std::sync::Arc;

use arrow::array::timezone::Tz;
use arrow::array::{ArrayRef, AsArray};
use arrow::compute::cast;
use arrow::compute::kernels::{cmp, numeric, zip};
use arrow::datatypes::{
    DataType, Field, FieldRef, Float32Type, Float64Type, IntervalUnit, TimeUnit, TimestampNanosecondType,
};
use chrono::{DateTime, Offset, TimeDelta, TimeZone};
use datafusion::common::Result;
use datafusion::logical_expr::{
    ColumnarValue, Expr, Operator, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility, create_udf,
};

use crate::table_scan::one_nan;

const NANOS_PER_SECOND: i64 = 1_000_000_000;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Conversion {
    /// Gives all NaNs the same bits.
    OneNan,
    /// Changes no value. Unlike the other conversions, it has a name that includes the casts in its argument.
    NamedCast,
    /// Turns -0 into 0.
    OneZero,
    /// Returns what a clock in this zone shows at an instant.
    ToLocal(Arc<str>),
    /// Returns the first instant at which a clock in this zone shows a time.
    FromLocal(Arc<str>),
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Function(Conversion, Signature);

impl Conversion {
    pub(super) fn of(self, arg: Expr) -> Expr {
        self.function().call(vec![arg])
    }

    pub(super) fn function(self) -> ScalarUDF {
        ScalarUDF::new_from_impl(Function(self, Signature::any(1, Volatility::Immutable)))
    }

    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::OneNan => "one_nan",
            Self::NamedCast => "named_cast",
            Self::OneZero => "one_zero",
            Self::ToLocal(_) => "local_time",
            Self::FromLocal(_) => "from_local_time",
        }
    }

    fn apply(&self, array: ArrayRef) -> Result<ArrayRef> {
        Ok(match (self, array.data_type()) {
            (Self::OneNan, DataType::Float64) => {
                Arc::new(array.as_primitive::<Float64Type>().unary::<_, Float64Type>(one_nan))
            }
            (Self::OneNan, DataType::Float32) => {
                let one_nan = |value: f32| if value.is_nan() { f32::NAN.abs() } else { value };
                Arc::new(array.as_primitive::<Float32Type>().unary::<_, Float32Type>(one_nan))
            }
            (Self::OneZero, DataType::Float64) => {
                Arc::new(array.as_primitive::<Float64Type>().unary::<_, Float64Type>(|value| value + 0.0))
            }
            (Self::OneZero, DataType::Float32) => {
                Arc::new(array.as_primitive::<Float32Type>().unary::<_, Float32Type>(|value| value + 0.0))
            }
            (Self::OneNan | Self::NamedCast | Self::OneZero, _) => array,
            (Self::ToLocal(name), _) => {
                let zone = name.parse::<Tz>()?;
                let instants = cast(&array, &nanoseconds(Some(name)))?;
                let instants = instants.as_primitive::<TimestampNanosecondType>();
                Arc::new(instants.unary::<_, TimestampNanosecondType>(|it| to_local(zone, it)))
            }
            (Self::FromLocal(name), _) => {
                let zone = name.parse::<Tz>()?;
                let times = cast(&array, &nanoseconds(None))?;
                let times = times.as_primitive::<TimestampNanosecondType>();
                let instants = times.unary::<_, TimestampNanosecondType>(|it| from_local(zone, it));
                Arc::new(instants.with_timezone(Arc::clone(name)))
            }
        })
    }
}

impl ScalarUDFImpl for Function {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        Ok(if self.0 == Conversion::NamedCast { args[0].to_string() } else { args[0].schema_name().to_string() })
    }

    fn signature(&self) -> &Signature {
        &self.1
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(match &self.0 {
            Conversion::OneNan | Conversion::NamedCast | Conversion::OneZero => types[0].clone(),
            Conversion::ToLocal(_) => nanoseconds(None),
            Conversion::FromLocal(zone) => nanoseconds(Some(zone)),
        })
    }

    fn return_field_from_args(&self, call: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let arg = &call.arg_fields[0];
        let data_type = self.return_type(std::slice::from_ref(arg.data_type()))?;
        Ok(Arc::new(Field::new(self.name(), data_type, arg.is_nullable())))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        self.0.apply(call.args[0].to_array(call.number_rows)?).map(ColumnarValue::Array)
    }
}

/// Adds an interval to the local time of `time`, or subtracts it.
pub(super) fn local_sum(time: Expr, operator: Operator, interval: Expr, zone: Arc<str>) -> Expr {
    let zoned = nanoseconds(Some(&zone));
    let span = DataType::Interval(IntervalUnit::MonthDayNano);
    let to_local = Conversion::ToLocal(Arc::clone(&zone));
    let from_local = Conversion::FromLocal(zone);

    let apply = move |args: &[ColumnarValue]| -> Result<ColumnarValue> {
        let arrays = ColumnarValue::values_to_arrays(args)?;
        let shift = |times: &ArrayRef| match operator {
            Operator::Minus => numeric::sub(times, &arrays[1]),
            _ => numeric::add(times, &arrays[1]),
        };
        let instant = shift(&arrays[0])?;
        let local = shift(&to_local.apply(Arc::clone(&arrays[0]))?)?;
        // In the hour that the clocks repeat, only the instant shows which of the two is meant.
        let agrees = cmp::eq(&to_local.apply(Arc::clone(&instant))?, &local)?;
        Ok(ColumnarValue::Array(zip::zip(&agrees, &instant, &from_local.apply(local)?)?))
    };

    let args = vec![
        datafusion::logical_expr::cast(time, zoned.clone()),
        datafusion::logical_expr::cast(interval, span.clone()),
    ];
    let name = if operator == Operator::Minus { "local_difference" } else { "local_sum" };
    create_udf(name, vec![zoned.clone(), span], zoned, Volatility::Immutable, Arc::new(apply)).call(args)
}

pub(super) fn nanoseconds(zone: Option<&Arc<str>>) -> DataType {
    DataType::Timestamp(TimeUnit::Nanosecond, zone.cloned())
}

fn to_local(zone: Tz, instant_ns: i64) -> i64 {
    let offset = zone.offset_from_utc_datetime(&DateTime::from_timestamp_nanos(instant_ns).naive_utc());
    instant_ns.saturating_add(i64::from(offset.fix().local_minus_utc()) * NANOS_PER_SECOND)
}

/// A time that the clocks skip is read with the offset from before the change.
fn from_local(zone: Tz, local_ns: i64) -> i64 {
    let local = DateTime::from_timestamp_nanos(local_ns).naive_utc();
    let before = || zone.offset_from_utc_datetime(&(local - TimeDelta::days(1)));
    let offset = zone.offset_from_local_datetime(&local).earliest().unwrap_or_else(before);
    local_ns.saturating_sub(i64::from(offset.fix().local_minus_utc()) * NANOS_PER_SECOND)
}
