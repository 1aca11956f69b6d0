//! M-reg: checks that compare-and-swap registers are linearizable, separately for each key. Covers promise M1.

mod search;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use super::Verdict;
use crate::history::{Action, Event, RegisterCall, RegisterOp, operations};
use search::{Call, SearchResult, search};

/// The maximum number of search states that are memoized for one key. If the search needs more, the outcome is unknown.
const MEMO_MAX: usize = 4_000_000;

pub fn check(events: &[Event]) -> Verdict {
    let mut verdict = Verdict::new("M-reg");
    let calls = calls_by_key(events);
    let mut given_up = 0;
    for (key, calls) in &calls {
        match search(calls, MEMO_MAX) {
            SearchResult::Linearizable => {}
            SearchResult::Impossible { stuck } => verdict.violate("not linearizable", || {
                format!("key {key}: no order explains {:?} among {} calls", calls[stuck], calls.len())
            }),
            SearchResult::GivenUp => given_up += 1,
        }
    }
    verdict.count("keys", calls.len());
    verdict.count("calls", calls.values().map(Vec::len).sum());
    verdict.count("keys given up", given_up);
    let swapped = |call: &&Call| call.returned_ns.is_some() && is_change(call.call);
    let changes = calls.values().flatten().filter(swapped).count();
    verdict.count("changes", changes);
    verdict.unknown_if(changes == 0 || given_up > 0);
    verdict
}

/// Returns, for each key, the calls that have a result or may have taken effect.
fn calls_by_key(events: &[Event]) -> BTreeMap<&str, Vec<Call>> {
    let mut keys: BTreeMap<&str, Vec<Call>> = BTreeMap::new();
    for operation in operations(events, |action| matches!(action, Action::Register(_))) {
        let Action::Register(RegisterOp { key, call: invoked }) = &operation.invoke.action else { continue };
        let called_ns = operation.invoke.t_ns;
        let call = match operation.ok().map(|event| (&event.action, event.t_ns)) {
            Some((Action::Register(op), returned_ns)) => {
                Call { call: op.call, called_ns, returned_ns: Some(returned_ns) }
            }
            // A failed call has no effect, and a read without a result carries no information.
            _ if operation.failed() || matches!(invoked, RegisterCall::Read(_)) => continue,
            _ => Call { call: succeeded(*invoked), called_ns, returned_ns: None },
        };
        keys.entry(key).or_default().push(call);
    }
    keys
}

fn is_change(call: RegisterCall) -> bool {
    matches!(call, RegisterCall::Write(_) | RegisterCall::Cas { swapped: true, .. })
}

/// Returns the effect that a call without a response has if it was applied.
fn succeeded(call: RegisterCall) -> RegisterCall {
    match call {
        RegisterCall::Cas { from, to, .. } => RegisterCall::Cas { from, to, swapped: true },
        RegisterCall::Read(_) | RegisterCall::Write(_) => call,
    }
}
