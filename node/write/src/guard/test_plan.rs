//! Lets tests put a plan into effect without filling the heads.

use super::report::{Offenders, Report};
use super::{MemoryGuard, Offender, Plan};

impl MemoryGuard {
    /// Refuses new series of one metric of the tenant `anonymous` until the next measurement. No ceiling is reached.
    pub(crate) fn refuse_metric(&self, metric: &str) {
        let node = self.local.cluster.node_id();
        let count = self.local.cluster.partitions();
        let partitions = (0..count).map(|partition| (partition, (81 << 30) / u64::from(count))).collect();
        let report = Report { limit_bytes: 100 << 30, partitions, ..Report::default() };
        let mut plan = Plan::of(&vec![std::slice::from_ref(&node); usize::from(count)], &[(node, &report)]);
        let offender = Offender { tenant: "anonymous".to_owned(), metric: metric.to_owned(), ..Offender::default() };
        plan.set_offenders([Offenders { metrics: vec![offender], ..Offenders::default() }].iter());
        self.publish(plan);
    }
}
