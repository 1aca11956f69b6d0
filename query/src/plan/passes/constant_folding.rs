//! Constant folding. It evaluates constant expressions and inlines constant arguments into the nodes that use them.

use crate::functions::math::{max_of, min_of};
use crate::plan::arithmetic::scalar_op;
use crate::plan::{FloatBits, MapFunction, Op, Param, Plan, ScalarFunction};

/// Folds constants bottom-up.
pub(super) fn fold(mut plan: Plan) -> Plan {
    plan.inputs = plan.inputs.into_iter().map(fold).collect();
    match &plan.op {
        Op::ScalarBinary(function) => match (plan.inputs[0].as_constant(), plan.inputs[1].as_constant()) {
            (Some(left), Some(right)) => Plan::constant(apply(*function, left, right), plan.span),
            _ => plan,
        },
        Op::Map { function: MapFunction::Negate, .. } => match plan.inputs[0].as_constant() {
            Some(value) => Plan::constant(-value, plan.span),
            None => plan,
        },
        _ => inline_params(plan),
    }
}

/// Returns the value of a function of two scalars.
pub fn apply(function: ScalarFunction, left: f64, right: f64) -> f64 {
    match function {
        ScalarFunction::Operator(op) => scalar_op(op, left, right),
        ScalarFunction::MinOf => min_of(left, right),
        ScalarFunction::MaxOf => max_of(left, right),
    }
}

/// Turns parameters that refer to a constant input into constants, and removes those inputs.
fn inline_params(mut plan: Plan) -> Plan {
    let constants: Vec<Option<f64>> = plan.inputs.iter().map(Plan::as_constant).collect();
    let mut params = params_of(&mut plan.op);
    let mut dropped: Vec<usize> = Vec::new();
    for param in &mut params {
        if let Param::Input(index) = **param
            && let Some(value) = constants[index]
        {
            **param = Param::Constant(FloatBits(value));
            dropped.push(index);
        }
    }

    for param in params {
        if let Param::Input(index) = param {
            *index -= dropped.iter().filter(|gone| **gone < *index).count();
        }
    }

    let mut at = 0;
    plan.inputs.retain(|_| {
        at += 1;
        !dropped.contains(&(at - 1))
    });
    plan
}

/// Returns the parameters of a node.
fn params_of(op: &mut Op) -> Vec<&mut Param> {
    match op {
        Op::Scan(scan) => match &mut scan.read {
            crate::plan::Read::Range { call, .. } => call.params.iter_mut().collect(),
            _ => Vec::new(),
        },
        Op::RangeOverSubquery { call, .. } => call.params.iter_mut().collect(),
        Op::Map { params, .. } | Op::Histogram { params, .. } => params.iter_mut().collect(),
        Op::AggregateK { k, .. } => vec![k],
        Op::Quantile { phi, .. } => vec![phi],
        _ => Vec::new(),
    }
}
