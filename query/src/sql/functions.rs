//! The functions that statements may call. DataFusion does not charge the results of scalar functions to a query, so
//! those that can enlarge a text are bounded here.

use std::sync::Arc;

use arrow::array::{Array, AsArray};
use arrow::compute::kernels::concat_elements::concat_elements_dyn;
use arrow::compute::kernels::length::length;
use arrow::datatypes::{DataType, Int64Type};
use datafusion::common::{DFSchema, Result, exec_err, not_impl_err};
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility, cast, create_udf,
};
use datafusion::sql::sqlparser::ast::BinaryOperator;

/// Functions whose time or result size has no useful bound.
pub(super) const REMOVED: [&str; 9] = [
    "array_agg",
    "arrow_cast",
    "arrow_try_cast",
    "levenshtein",
    "named_struct",
    "overlay",
    "regexp_match",
    "string_agg",
    "struct",
];

/// A function is not called if its results for one batch could exceed this size.
const ESTIMATE_BYTES_MAX: usize = 128 << 20;
/// The results of one call may take this many bytes, plus [`ROW_BYTES_MAX`] for each row.
const CALL_BYTES_MAX: usize = 1 << 20;
const ROW_BYTES_MAX: usize = 1 << 10;

/// How the size of a result follows from the sizes of the arguments, up to a small factor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Growth {
    Sum,
    FirstTimesLast,
    FirstTimesThird,
    /// The first argument separates all others.
    Separated,
}

/// Returns the function as statements may call it.
pub(super) fn restrict(function: &Arc<ScalarUDF>) -> Option<Arc<ScalarUDF>> {
    let growth = match function.name() {
        name if REMOVED.contains(&name) => return None,
        "concat" | "encode" | "lpad" | "rpad" | "to_char" => Growth::Sum,
        "repeat" => Growth::FirstTimesLast,
        "replace" | "regexp_replace" => Growth::FirstTimesThird,
        "concat_ws" => Growth::Separated,
        _ => return Some(Arc::clone(function)),
    };
    Some(Arc::new(ScalarUDF::new_from_impl(Bounded { inner: Arc::clone(function), growth })))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Bounded {
    inner: Arc<ScalarUDF>,
    growth: Growth,
}

impl ScalarUDFImpl for Bounded {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.inner.return_type(types)
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.inner.coerce_types(types)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let rows = call.number_rows.max(1);
        let sizes = call.args.iter().map(largest).collect::<Result<Vec<_>>>()?;
        if self.growth.estimate(&sizes).saturating_mul(rows) <= ESTIMATE_BYTES_MAX {
            let result = self.inner.invoke_with_args(call)?;
            if result.to_array(1)?.to_data().get_slice_memory_size()? <= CALL_BYTES_MAX + rows * ROW_BYTES_MAX {
                return Ok(result);
            }
        }
        exec_err!("the texts that {} returns are too long", self.name())
    }
}

impl Growth {
    fn estimate(self, sizes: &[usize]) -> usize {
        let size = |at: usize| sizes.get(at).map_or(1, |size| size.saturating_add(1));
        let sum = sizes.iter().copied().fold(0, usize::saturating_add);
        match self {
            Self::Sum => sum,
            Self::FirstTimesLast => size(0).saturating_mul(size(sizes.len().saturating_sub(1))),
            Self::FirstTimesThird => size(0).saturating_mul(size(2)),
            Self::Separated => size(0).saturating_mul(sizes.len()).saturating_add(sum),
        }
    }
}

/// Returns the largest length of a text argument, or the largest value of an integer argument.
fn largest(arg: &ColumnarValue) -> Result<usize> {
    let array = arg.to_array(1)?;
    let sizes = length(&*array).unwrap_or(array);
    if !sizes.data_type().is_integer() {
        return Ok(0);
    }
    let sizes = arrow::compute::cast(&sizes, &DataType::Int64)?;
    Ok(arrow::compute::max(sizes.as_primitive::<Int64Type>()).map_or(0, |size| size.max(0) as usize))
}

/// Applies the same restrictions to the operators on texts.
#[derive(Debug)]
pub(super) struct TextOperators {
    concatenate: ScalarUDF,
}

impl TextOperators {
    pub(super) fn new() -> Self {
        let apply = |args: &[ColumnarValue]| -> Result<ColumnarValue> {
            let arrays = ColumnarValue::values_to_arrays(args)?;
            Ok(ColumnarValue::Array(concat_elements_dyn(&*arrays[0], &*arrays[1])?))
        };
        let inner = create_udf("||", vec![DataType::Utf8; 2], DataType::Utf8, Volatility::Immutable, Arc::new(apply));
        Self { concatenate: ScalarUDF::new_from_impl(Bounded { inner: Arc::new(inner), growth: Growth::Sum }) }
    }
}

impl ExprPlanner for TextOperators {
    fn plan_binary_op(&self, expr: RawBinaryExpr, _: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        if expr.op != BinaryOperator::StringConcat {
            return Ok(PlannerResult::Original(expr));
        }
        let operands = [expr.left, expr.right].map(|operand| cast(operand, DataType::Utf8));
        Ok(PlannerResult::Planned(self.concatenate.call(operands.into())))
    }

    fn plan_overlay(&self, _: Vec<Expr>) -> Result<PlannerResult<Vec<Expr>>> {
        not_impl_err!("OVERLAY")
    }
}
