//! Counts the accepted objects of each namespace against its limits.

use std::collections::BTreeMap;

use crate::policy::{Limits, Policy};
use crate::rejection::Rejection;
use crate::scrape::Job;
use crate::translate::Output;

const COUNTED: [&str; 6] = ["objects", "jobs", "rules", "integrations", "routes", "bytes"];

type Usage = [usize; COUNTED.len()];

/// What each namespace has.
#[derive(Debug, Default)]
pub struct Quota(BTreeMap<String, Usage>);

impl Quota {
    /// Counts an object, or rejects it if its namespace would exceed a limit. Admit the objects that were accepted
    /// before first, so that a new one displaces none.
    pub fn admit(&mut self, policy: &Policy, namespace: &str, output: &Output) -> Result<(), Rejection> {
        if policy.is_trusted(namespace) {
            return Ok(());
        }

        let added = match output {
            Output::Jobs(jobs) => {
                [1, jobs.iter().map(Job::mechanisms).sum(), 0, 0, 0, jobs.iter().map(|job| job.bytes).sum()]
            }
            Output::Rules(groups) => {
                let rules = groups.iter().map(|it| it.group.rules.len().max(1)).sum();
                [1, 0, rules, 0, 0, groups.iter().map(|it| it.group.estimated_bytes()).sum()]
            }
            Output::Alerting(fragment) => [1, 0, 0, fragment.integrations(), fragment.routes(), fragment.bytes],
        };

        let used = self.0.entry(namespace.to_owned()).or_default();
        let totals: Usage = std::array::from_fn(|at| used[at] + added[at]);
        let Limits { objects, jobs, rules, integrations, routes, bytes } = policy.limits;
        let limits = COUNTED.into_iter().zip([objects, jobs, rules, integrations, routes, bytes]);
        for ((what, max), total) in limits.zip(totals) {
            if max > 0 && total > max {
                return Err(Rejection::Invalid(format!("its namespace would have {total} {what}, the limit is {max}")));
            }
        }

        *used = totals;
        Ok(())
    }
}
