//! Computes sums, averages and variances over a moving frame without subtraction.
//!
//! DataFusion subtracts the rows that leave a frame. That cannot take back a NaN, an infinity, or a number so large
//! that it has absorbed the others.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Expr, LogicalPlan, Signature, WindowFunctionDefinition,
};
use datafusion::physical_expr::aggregate::{AggregateExprBuilder, AggregateFunctionExpr};

/// The starts of the names of the functions that add floats.
const ADDING: [&str; 7] = ["sum", "avg", "var", "stddev", "covar", "corr", "regr_"];

pub(in crate::sql) fn without_subtraction(window: LogicalPlan) -> Result<LogicalPlan> {
    let replace = |mut term: Expr| {
        if let Expr::WindowFunction(call) = &mut term
            && !call.params.window_frame.start_bound.is_unbounded()
            && !call.params.distinct
            && let WindowFunctionDefinition::AggregateUDF(function) = &mut call.fun
            && ADDING.iter().any(|start| function.name().starts_with(start))
        {
            *function = Arc::new(AggregateUDF::new_from_impl(Moving(Arc::clone(function))));
        }
        Ok(Transformed::yes(term))
    };
    Ok(window.map_expressions(|expr| expr.transform_up(replace))?.data)
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Moving(Arc<AggregateUDF>);

impl AggregateUDFImpl for Moving {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.0.coerce_types(types)
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.0.return_type(types)
    }

    fn return_field(&self, fields: &[FieldRef]) -> Result<FieldRef> {
        self.0.return_field(fields)
    }

    fn default_value(&self, data_type: &DataType) -> Result<ScalarValue> {
        self.0.default_value(data_type)
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        self.0.accumulator(args)
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        if !args.return_field.data_type().is_floating() {
            return self.0.create_sliding_accumulator(args);
        }
        let function = AggregateExprBuilder::new(Arc::clone(&self.0), args.exprs.to_vec());
        let function = function.schema(Arc::new(args.schema.clone())).alias(args.name).build()?;
        let newer = function.create_accumulator()?;
        Ok(Box::new(Frame { function, older: Vec::new(), newer, newer_rows: Vec::new() }))
    }
}

/// A queue of two stacks, in which each row is added twice and never subtracted.
#[derive(Debug)]
struct Frame {
    function: AggregateFunctionExpr,
    /// For each older row, the state of it and of the older rows after it. The oldest is last.
    older: Vec<Vec<ScalarValue>>,
    newer: Box<dyn Accumulator>,
    newer_rows: Vec<Vec<ArrayRef>>,
}

impl Frame {
    fn make_all_older(&mut self) -> Result<()> {
        let mut suffix = self.function.create_accumulator()?;
        for columns in self.newer_rows.drain(..).rev() {
            for row in (0..columns[0].len()).rev() {
                suffix.update_batch(&columns.iter().map(|column| column.slice(row, 1)).collect::<Vec<_>>())?;
                self.older.push(suffix.state()?);
            }
        }
        self.newer = self.function.create_accumulator()?;
        Ok(())
    }
}

impl Accumulator for Frame {
    fn update_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        self.newer_rows.push(columns.to_vec());
        self.newer.update_batch(columns)
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn retract_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        for _ in 0..columns[0].len() {
            if self.older.is_empty() {
                self.make_all_older()?;
            }
            self.older.pop();
        }
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let Some(older) = self.older.last() else { return self.newer.evaluate() };
        let mut all = self.function.create_accumulator()?;
        for state in [older, &self.newer.state()?] {
            all.merge_batch(&state.iter().map(ScalarValue::to_array).collect::<Result<Vec<_>>>()?)?;
        }
        all.evaluate()
    }

    fn size(&self) -> usize {
        size_of_val(self)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        datafusion::common::internal_err!("a moving frame has no partial state")
    }

    fn merge_batch(&mut self, _: &[ArrayRef]) -> Result<()> {
        datafusion::common::internal_err!("a moving frame has no partial state")
    }
}
