//! The differences between the functions of statements and those of DataFusion.

use std::sync::Arc;

use arrow::compute::kernels::concat_elements::concat_elements_dyn;
use arrow::datatypes::DataType;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use datafusion::logical_expr::{ColumnarValue, ScalarUDF, Volatility, cast, create_udf};
use datafusion::sql::sqlparser::ast::BinaryOperator;

/// Functions that return lists, structs or encoded arrays, which not all formats can hold.
pub(super) const REMOVED: [&str; 6] =
    ["array_agg", "arrow_cast", "arrow_try_cast", "named_struct", "regexp_match", "struct"];

/// Makes `||` accept operands of any type.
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
        let types = vec![DataType::Utf8; 2];
        Self { concatenate: create_udf("||", types, DataType::Utf8, Volatility::Immutable, Arc::new(apply)) }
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
}
