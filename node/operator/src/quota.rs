//! Counts the accepted objects of each namespace against its limits.

use std::collections::BTreeMap;

use crate::policy::{Limits, Policy};
use crate::rejection::Rejection;
use crate::translate::Output;

/// The objects, jobs, rules and integrations of each namespace.
#[derive(Debug, Default)]
pub struct Quota(BTreeMap<String, [usize; 4]>);

impl Quota {
    /// Counts an object, or rejects it if its namespace would exceed a limit. Admit the objects that were accepted
    /// before first, so that a new one displaces none.
    pub fn admit(&mut self, policy: &Policy, namespace: &str, output: &Output) -> Result<(), Rejection> {
        if policy.is_trusted(namespace) {
            return Ok(());
        }
        let added = match output {
            Output::Jobs(jobs) => [1, jobs.len(), 0, 0],
            Output::Rules(groups) => [1, 0, groups.iter().map(|it| it.group.rules.len().max(1)).sum(), 0],
            Output::Alerting(fragment) => [1, 0, 0, fragment.integrations()],
        };
        let used = self.0.entry(namespace.to_owned()).or_default();
        let totals: [usize; 4] = std::array::from_fn(|at| used[at] + added[at]);
        let Limits { objects, jobs, rules, integrations } = policy.limits;
        let limits = [("objects", objects), ("jobs", jobs), ("rules", rules), ("integrations", integrations)];
        for ((what, max), total) in limits.into_iter().zip(totals) {
            if max > 0 && total > max {
                return Err(Rejection::Invalid(format!("its namespace would have {total} {what}, the limit is {max}")));
            }
        }
        *used = totals;
        Ok(())
    }
}
