use super::*;

const KB: usize = 1000;
const MB: usize = 1000 * KB;

/// The budgets of the other nodes, each with whether it responds.
#[derive(Clone, Debug, Default)]
struct Others(Arc<Mutex<Vec<(AlertBudget, bool)>>>);

impl Peers for Others {
    fn reports(&self) -> Reports<'_> {
        let others = self.0.lock();
        let reports = (0..).zip(&*others).map(|(node, (budget, responds))| (node, responds.then(|| budget.report())));
        Box::pin(std::future::ready(reports.collect()))
    }
}

fn node(limit: usize) -> (AlertBudget, Others) {
    let others = Others::default();
    (AlertBudget::new(limit, Box::new(others.clone())), others)
}

/// Adds alerts of 10 KB to a new rule until one is refused. Returns their size.
async fn fill(account: &Account, tenant_bytes_max: usize) -> usize {
    let mut rule_bytes = 0;
    while account.try_grow(Growth { bytes: 10 * KB, rule_bytes, tenant_bytes_max }).await.is_ok() {
        rule_bytes += 10 * KB;
    }
    rule_bytes
}

#[tokio::test]
async fn a_storm_leaves_room_for_small_rules_and_for_small_tenants() {
    let (budget, _) = node(10 * MB);
    let storm = budget.account("storm", Use::Rules);
    let quiet = budget.account("quiet", Use::Rules);
    assert_eq!(fill(&storm, usize::MAX).await, 9 * MB);
    assert_eq!(fill(&storm, usize::MAX).await, 60 * KB);
    while fill(&storm, usize::MAX).await > 0 {}
    assert_eq!((storm.bytes(), fill(&quiet, usize::MAX).await), (9500 * KB, 260 * KB));
    drop(storm);
    assert_eq!(budget.used(Use::Rules), 260 * KB);
}

#[tokio::test]
async fn the_rules_of_all_nodes_share_the_smallest_budget() {
    let (large, others) = node(100 * MB);
    let (small, _) = node(10 * MB);
    others.0.lock().push((small.clone(), true));
    large.refresh().await;
    // The other node grows after its report.
    let here = large.account("a", Use::Rules);
    let there = small.account("a", Use::Rules);
    there.set(5 * MB);
    assert_eq!(fill(&here, 6 * MB).await, MB);
    assert_eq!(fill(&here, usize::MAX).await, 3 * MB);

    others.0.lock()[0].1 = false;
    large.refresh().await;
    assert_eq!((large.used(Use::Rules), large.limit()), (9 * MB, 10 * MB));
    others.0.lock().clear();
    large.refresh().await;
    assert_eq!((large.used(Use::Rules), large.limit()), (4 * MB, 100 * MB));
}

#[tokio::test]
async fn configurations_take_half_of_the_budget_and_may_always_shrink() {
    let (budget, _) = node(100 * MB);
    let a = budget.account("a", Use::Configs);
    let b = budget.account("b", Use::Configs);
    a.set(20 * MB);
    assert_eq!(budget.check_config("a", 20 * MB, 25 * MB), Ok(()));
    assert_eq!(budget.check_config("a", 0, 6 * MB), Err(OverBudget::TenantConfig { limit: 25 * MB }));
    b.set(200 * MB);
    assert_eq!(budget.check_config("c", 0, 1), Err(OverBudget::Configs { limit: 50 * MB }));
    assert_eq!(budget.check_config("b", 200 * MB, 199 * MB), Ok(()));
    assert_eq!(budget.take_refusals(), 2);
    assert_eq!(fill(&budget.account("c", Use::Rules), usize::MAX).await, 15 * MB);
}
