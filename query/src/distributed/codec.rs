//! Serialization of this crate's physical plan nodes. DataFusion serializes the tree structure and its own nodes.

use std::sync::Arc;

use datafusion::common::{DataFusionError, Result, internal_err};
use datafusion::execution::TaskContext;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use datafusion_proto::physical_plan::{PhysicalExtensionCodec, PhysicalProtoConverterExtension};
use pharos_model::ReadScope;

use super::fragment::{FragmentExec, Settings};
use crate::batch::steps_of;
use crate::exec::operator_exec::{Operator, OperatorExec, Stage};
use crate::plan::{Op, Param, Read, STEPS_MAX};
use crate::resolution::Resolution;
use crate::wire::{WireError, WireFormat, wire_enum, wire_struct};

/// Version of the plan encoding. Increment it when the meaning of an operator changes. During a rolling upgrade, nodes
/// of different versions then reject each other's plans instead of returning wrong results.
const VERSION: u8 = 2;

/// Maximum number of execution partitions of a leaf. It is far above the number of cores of a node.
const PARTITIONS_MAX: usize = 1 << 12;

/// A plan node without its inputs.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Node {
    Operator(Operator),
    Fragment(Settings),
    /// The root of a plan fragment that may read downsampled data files.
    DownsampledFragment(Settings, Resolution),
    /// The root of a plan fragment that reads the series of a scope, or has a layout epoch above 0.
    ScopedFragment(Settings, Resolution, Option<ReadScope>, u64),
}

/// The wire form of [`Resolution`].
enum WireResolution {
    Raw,
    Auto,
    UpTo(i64),
}

/// The maximum resolution that represents [`Resolution::Step`] on the wire.
const BY_STEP_MS: i64 = -1;
/// The same for [`Resolution::RawFirst`].
const RAW_FIRST_MS: i64 = -2;

impl WireFormat for Resolution {
    fn encode(&self, out: &mut Vec<u8>) {
        let known = match *self {
            Self::Raw => WireResolution::Raw,
            Self::RawFirst => WireResolution::UpTo(RAW_FIRST_MS),
            Self::Auto => WireResolution::Auto,
            Self::Step => WireResolution::UpTo(BY_STEP_MS),
            Self::UpTo(resolution_ms) => WireResolution::UpTo(resolution_ms),
        };
        known.encode(out);
    }

    fn decode(bytes: &mut &[u8]) -> Result<Self, WireError> {
        Ok(match WireResolution::decode(bytes)? {
            WireResolution::Raw => Self::Raw,
            WireResolution::Auto => Self::Auto,
            WireResolution::UpTo(BY_STEP_MS) => Self::Step,
            WireResolution::UpTo(RAW_FIRST_MS) => Self::RawFirst,
            WireResolution::UpTo(resolution_ms) => Self::UpTo(resolution_ms),
        })
    }
}

wire_enum!(Node {
    0 = Operator(operator),
    1 = Fragment(settings),
    2 = DownsampledFragment(settings, resolution),
    3 = ScopedFragment(settings, resolution, scope, layout_epoch),
});
wire_enum!(WireResolution { 0 = Raw, 1 = Auto, 2 = UpTo(resolution_ms) });
wire_struct!(Operator { op, stage, grid, span, partitions, share });
wire_enum!(Stage { 0 = Whole, 1 = Partial, 2 = Combine, 3 = Final });

/// The codec for [`OperatorExec`] and fragment root nodes.
#[derive(Debug)]
pub(crate) struct PlanCodec;

impl PhysicalExtensionCodec for PlanCodec {
    fn try_decode(
        &self,
        bytes: &[u8],
        inputs: &[Arc<dyn ExecutionPlan>],
        _task: &TaskContext,
        _converter: &dyn PhysicalProtoConverterExtension,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        match decode(bytes).map_err(|error| DataFusionError::External(Box::new(error)))? {
            Node::Operator(operator) => {
                check(&operator, inputs)?;
                Ok(Arc::new(OperatorExec::new(operator, inputs.to_vec())))
            }
            Node::Fragment(settings) => fragment(settings, Resolution::Raw, None, 0, inputs),
            Node::DownsampledFragment(settings, resolution) => fragment(settings, resolution, None, 0, inputs),
            Node::ScopedFragment(settings, resolution, scope, epoch) => {
                fragment(settings, resolution, scope, epoch, inputs)
            }
        }
    }

    fn try_encode(
        &self,
        node: Arc<dyn ExecutionPlan>,
        out: &mut Vec<u8>,
        _converter: &dyn PhysicalProtoConverterExtension,
    ) -> Result<()> {
        let node = if let Some(operator) = node.downcast_ref::<OperatorExec>() {
            Node::Operator(operator.operator().clone())
        } else if let Some(fragment) = node.downcast_ref::<FragmentExec>() {
            match (fragment.settings().clone(), fragment.resolution(), fragment.scope()) {
                (settings, resolution, scope) if scope.is_some() || fragment.layout_epoch > 0 => {
                    Node::ScopedFragment(settings, resolution, scope.cloned(), fragment.layout_epoch)
                }
                (settings, Resolution::Raw, _) => Node::Fragment(settings),
                (settings, resolution, _) => Node::DownsampledFragment(settings, resolution),
            }
        } else {
            return internal_err!("{} is not a PromQL plan node", node.name());
        };

        out.extend(node.to_versioned_bytes());
        Ok(())
    }
}

fn fragment(
    settings: Settings,
    resolution: Resolution,
    scope: Option<ReadScope>,
    layout_epoch: u64,
    inputs: &[Arc<dyn ExecutionPlan>],
) -> Result<Arc<dyn ExecutionPlan>> {
    match inputs {
        [input] => Ok(Arc::new(FragmentExec::new(Arc::clone(input), settings, resolution, scope, layout_epoch))),
        _ => internal_err!("a plan fragment must have one input, but has {}", inputs.len()),
    }
}

impl Node {
    pub(super) fn to_versioned_bytes(&self) -> Vec<u8> {
        let mut bytes = VERSION.to_bytes();
        self.encode(&mut bytes);
        bytes
    }
}

pub(super) fn decode(mut bytes: &[u8]) -> Result<Node, WireError> {
    match u8::decode(&mut bytes)? {
        VERSION => Node::from_bytes(bytes),
        tag => Err(WireError::Tag { kind: "plan version", tag: u64::from(tag) }),
    }
}

/// Rejects a decoded operator that violates the assumptions that execution makes about it and its inputs.
fn check(operator: &Operator, inputs: &[Arc<dyn ExecutionPlan>]) -> Result<()> {
    let Operator { op, grid, partitions, .. } = operator;
    // Check the number of evaluation steps first, because `steps` multiplies that number for rows of aggregation
    // states.
    if grid.n > STEPS_MAX || operator.steps() > STEPS_MAX || !(1..=PARTITIONS_MAX).contains(partitions) {
        return internal_err!("invalid plan: {op} with {} steps in {partitions} partitions is out of range", grid.n);
    }

    if let Some(input) = inputs.iter().find(|input| steps_of(&input.schema()).is_none()) {
        return internal_err!("invalid plan: {op} has the input {}, which does not produce series rows", input.name());
    }
    if matches!(&**op, Op::Values(values) if values.len() != grid.n) {
        return internal_err!("invalid plan: {op} does not match a grid of {} steps", grid.n);
    }
    if inputs.len() < least_inputs(op) || params(op).any(|input| input >= inputs.len()) {
        return internal_err!("invalid plan: {op} has only {} inputs", inputs.len());
    }

    let own = match &**op {
        Op::Scan(_) | Op::Raw { .. } => *partitions,
        _ => inputs.first().map_or(1, |input| input.output_partitioning().partition_count()),
    };
    if own == *partitions {
        Ok(())
    } else {
        internal_err!("invalid plan: {op} has {partitions} partitions, but its input has {own}")
    }
}

/// Returns the number of inputs that an operator needs, not counting its parameters.
fn least_inputs(op: &Op) -> usize {
    match op {
        Op::Constant(_) | Op::Time | Op::Values(_) | Op::Empty | Op::Scan(_) | Op::Raw { .. } => 0,
        Op::ScalarBinary(_) | Op::Match { .. } | Op::Set { .. } | Op::Info(_) => 2,
        _ => 1,
    }
}

/// Returns the indexes of the inputs that an operator's parameters refer to.
fn params(op: &Op) -> impl Iterator<Item = usize> + '_ {
    let params = match op {
        Op::Scan(scan) => match &scan.read {
            Read::Range { call, .. } => call.params.as_slice(),
            _ => &[],
        },
        Op::RangeOverSubquery { call, .. } => call.params.as_slice(),
        Op::Map { params, .. } | Op::Histogram { params, .. } => params.as_slice(),
        Op::AggregateK { k, .. } => std::slice::from_ref(k),
        Op::Quantile { phi, .. } => std::slice::from_ref(phi),
        _ => &[],
    };
    params.iter().filter_map(|param| match param {
        Param::Input(input) => Some(*input),
        Param::Constant(_) => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_resolution_of_rules_is_sent_as_minus_two() {
        let kept = WireResolution::UpTo(-2).to_bytes();
        assert_eq!(Resolution::RawFirst.to_bytes(), kept);
        assert_eq!(Resolution::from_bytes(&kept).unwrap(), Resolution::RawFirst);
    }
}
