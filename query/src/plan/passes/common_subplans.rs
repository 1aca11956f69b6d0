//! Common subexpression elimination, which evaluates each repeated subplan once.
//!
//! Subplans are equal if they compute the same thing at the same times, regardless of their position in the query text.
//! Annotations of a shared subplan point to its last occurrence, as they would if each occurrence were evaluated
//! separately.
//!
//! Any subplan that reads series is shared, starting with the largest. Whether its rows fit in memory until the last
//! consumer has read them is decided at run time ([`crate::exec`]). A subplan that reads nothing is not shared, because
//! evaluating it is as cheap as copying it. An [`Op::Repeat`] is larger than its input, so the input is shared instead.

use hashbrown::{HashMap, HashSet};

use crate::annotation::last_evaluated;
use crate::plan::{Op, Plan, SharedPlan, SubqueryWindow};

/// Adds an [`Op::Share`] above each subplan that has more than one consumer.
pub(super) fn merge_common_subplans(plan: &Plan) -> Plan {
    let mut known = SubplanTable::default();
    let root = known.tag(plan, QUERY);
    let mut consumers = UseCounts { of: vec![0; known.parts.len()], seen: HashSet::new() };
    consumers.count(&root, &known);
    let mut rewrite = Rewrite { known: &known, consumers: &consumers.of, shares: HashMap::new() };
    rewrite.part(&root)
}

/// Identifies the evaluation times of a node, which may differ from those of the query.
type ScopeId = usize;
const QUERY: ScopeId = 0;

/// An operator that changes the evaluation times of its input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Scope {
    Subquery(SubqueryWindow),
    Once,
}

/// Identifies a subplan. Equal subplans have equal IDs.
type PartId = usize;

/// A plan node and the ID of the subplan that it is the root of.
struct Tagged<'a> {
    plan: &'a Plan,
    part: PartId,
    inputs: Vec<Tagged<'a>>,
}

#[derive(Default)]
struct SubplanTable<'a> {
    scopes: HashMap<(ScopeId, Scope), ScopeId>,
    ids: HashMap<(Op, Vec<PartId>, ScopeId), PartId>,
    parts: Vec<Part<'a>>,
}

struct Part<'a> {
    /// The last occurrence of the subplan.
    last: &'a Plan,
    /// The number of times that the subplan occurs in the query.
    written: u32,
    reads_series: bool,
}

impl<'a> SubplanTable<'a> {
    fn tag(&mut self, plan: &'a Plan, scope: ScopeId) -> Tagged<'a> {
        let changed = match &plan.op {
            Op::RangeOverSubquery { window, .. } => Some(Scope::Subquery(*window)),
            Op::Repeat => Some(Scope::Once),
            _ => None,
        };
        let below = changed.map_or(scope, |changed| self.scope(scope, changed));
        let scopes = std::iter::once(below).chain(std::iter::repeat(scope));
        let inputs: Vec<Tagged<'a>> =
            plan.inputs.iter().zip(scopes).map(|(input, scope)| self.tag(input, scope)).collect();
        let part = self.part(plan, &inputs, scope);
        Tagged { plan, part, inputs }
    }

    fn scope(&mut self, outer: ScopeId, change: Scope) -> ScopeId {
        let new = self.scopes.len() + 1;
        *self.scopes.entry((outer, change)).or_insert(new)
    }

    fn part(&mut self, plan: &'a Plan, inputs: &[Tagged<'a>], scope: ScopeId) -> PartId {
        let below = inputs.iter().map(|input| input.part).collect();
        let id = *self.ids.entry((plan.op.without_positions(), below, scope)).or_insert(self.parts.len());
        if id == self.parts.len() {
            let reads_series = matches!(plan.op, Op::Scan(_)) || inputs.iter().any(|i| self.parts[i.part].reads_series);
            self.parts.push(Part { last: plan, written: 0, reads_series });
        }
        let part = &mut self.parts[id];
        part.written += 1;
        if last_evaluated(part.last.span, plan.span) == plan.span {
            part.last = plan;
        }
        id
    }

    fn can_share(&self, tagged: &Tagged<'_>) -> bool {
        self.parts[tagged.part].reads_series && !matches!(tagged.plan.op, Op::Repeat)
    }
}

/// The number of consumers of each subplan. The inputs of a shared subplan are counted once.
struct UseCounts {
    of: Vec<u32>,
    seen: HashSet<PartId>,
}

impl UseCounts {
    fn count(&mut self, tagged: &Tagged<'_>, known: &SubplanTable<'_>) {
        self.of[tagged.part] += 1;
        if self.seen.insert(tagged.part) || !known.can_share(tagged) {
            tagged.inputs.iter().for_each(|input| self.count(input, known));
        }
    }
}

struct Rewrite<'a> {
    known: &'a SubplanTable<'a>,
    consumers: &'a [u32],
    /// The subplans shared so far.
    shares: HashMap<PartId, Shared>,
}

struct Shared {
    plan: Plan,
    /// The value of the `Op::Share` node that the subplan's next consumer gets.
    next: SharedPlan,
}

impl Rewrite<'_> {
    fn part(&mut self, tagged: &Tagged<'_>) -> Plan {
        let Some(share) = self.next_position(tagged) else { return self.node(tagged) };
        let plan = self.shares[&tagged.part].plan.clone();
        Plan { shape: plan.shape, span: plan.span, op: Op::Share(share), inputs: vec![plan] }
    }

    fn next_position(&mut self, tagged: &Tagged<'_>) -> Option<SharedPlan> {
        let consumers = self.consumers[tagged.part];
        if consumers < 2 || !self.known.can_share(tagged) {
            return None;
        }
        if !self.shares.contains_key(&tagged.part) {
            let plan = self.node(tagged);
            let id = u32::try_from(self.shares.len()).expect("a query is not that long");
            let next = SharedPlan { id, consumer: 0, consumers, written: self.known.parts[tagged.part].written };
            self.shares.insert(tagged.part, Shared { plan, next });
        }
        let next = &mut self.shares.get_mut(&tagged.part).expect("made above").next;
        let consumer = *next;
        next.consumer += 1;
        Some(consumer)
    }

    /// Rebuilds a node with the text positions of its subplan's last occurrence.
    fn node(&mut self, tagged: &Tagged<'_>) -> Plan {
        let inputs = tagged.inputs.iter().map(|input| self.part(input)).collect();
        let spoken = self.known.parts[tagged.part].last;
        Plan { op: spoken.op.clone(), inputs, shape: spoken.shape, span: spoken.span }
    }
}
