use futures::FutureExt as _;
use futures::future::{join_all, maybe_done};
use tokio::time::sleep;

use super::*;

/// Lets queries arrive, and ends them in the order in which they start. Returns the running queries at each step. A
/// letter is a query of that tenant, a capital letter is a rule, and a digit is a query of a busy tenant.
fn steps(permits: usize, arrivals: &str) -> String {
    let gate = Gate::new(permits, None, None);
    let tenants: Vec<_> = arrivals.chars().map(|name| TenantId::new(&name.to_string()).unwrap()).collect();
    let enter = |(name, tenant): (char, _)| {
        let class = match name {
            'A'..='Z' => Class::Rule,
            '0'..='9' => Class::Background,
            _ => Class::Request,
        };
        (name, Box::pin(maybe_done(gate.enter(tenant, class))))
    };
    let mut waiting: Vec<_> = arrivals.chars().zip(&tenants).map(enter).collect();
    let mut running = Vec::new();
    let mut steps = Vec::new();
    loop {
        running.extend(waiting.extract_if(.., |(_, query)| query.now_or_never().is_some()));
        steps.push(running.iter().map(|(name, _)| *name).collect::<String>());
        if waiting.is_empty() {
            return steps.join(" ");
        }
        drop(running.remove(0));
    }
}

#[tokio::test]
async fn the_tenant_with_the_fewest_running_queries_goes_next() {
    assert_eq!(steps(4, "aaaaaabb"), "aaaa aaab aabb abba bbaa");
}

#[tokio::test]
async fn tenants_with_equally_many_take_turns() {
    assert_eq!(steps(1, "aaaabbc"), "a a b c a b a");
}

#[tokio::test]
async fn rules_start_while_requests_hold_all_permits_and_get_free_permits_first() {
    assert_eq!(steps(1, "aR"), "aR");
    assert_eq!(steps(4, "aaaaaRR"), "aaaaR aaaR aaRR aRRa");
}

#[tokio::test]
async fn a_busy_tenant_neither_delays_others_nor_is_locked_out() {
    assert_eq!(steps(4, "1111aR"), "1111aR");
    assert_eq!(steps(4, "11111aa"), "1111a 111a 11aa 1aa1");
    assert_eq!(steps(4, "aaaa1"), "aaaa1");
}

#[tokio::test]
async fn rules_do_not_lock_out_requests() {
    assert_eq!(steps(2, "RRRRaa"), "RRa Ra aR Ra aR");
}

#[tokio::test]
async fn the_rules_of_one_tenant_do_not_lock_out_those_of_another() {
    assert_eq!(steps(4, "RRRRRST"), "RRRRS RRRST RRST RSTR");
}

#[tokio::test]
async fn a_canceled_query_keeps_no_permit_even_if_it_has_just_got_one() {
    let metrics = Metrics::new(1);
    let tenant = TenantId::anonymous();
    let gate = Gate::new(1, None, Some(&metrics));
    let queued = || metrics.queued.with_label_values(&["request"]).get();
    let running = gate.enter(&tenant, Class::Request).now_or_never().unwrap().unwrap();
    let mut waiting = [(); 3].map(|()| Box::pin(gate.enter(&tenant, Class::Request)));
    assert!(waiting.iter_mut().all(|query| query.now_or_never().is_none()));
    let [early, late, mut last] = waiting;
    drop(early);
    assert_eq!(queued(), 2);
    drop(running);
    assert!(last.as_mut().now_or_never().is_none());
    drop(late);
    assert!(last.now_or_never().is_some());
    assert_eq!((queued(), gate.state.lock().requests.running()), (0, 0));
}

#[tokio::test]
async fn a_full_queue_refuses_only_the_requests_of_its_tenant() {
    let gate = Gate::new(1, Some(1), Some(&Metrics::new(1)));
    let [a, b] = ["a", "b"].map(|it| TenantId::new(it).unwrap());
    let mut present = [Class::Request, Class::Request, Class::Rule, Class::Rule].map(|it| Box::pin(gate.enter(&a, it)));
    let _permits = present.each_mut().map(|query| query.now_or_never());
    assert!(matches!(gate.enter(&a, Class::Request).now_or_never(), Some(Err(QueryError::QueueFull { limit: 1 }))));
    assert!(gate.enter(&a, Class::Rule).now_or_never().is_none());
    assert!(!matches!(gate.enter(&a, Class::Demoted).now_or_never(), Some(Err(_))));
    assert!(gate.enter(&b, Class::Request).now_or_never().is_none());
    assert_eq!(gate.refused.as_ref().unwrap().get(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_lasting_backlog_refuses_its_tenant_but_neither_others_nor_rules_nor_the_next_burst() {
    let gate = Gate::new(1, None, None).with_backlog_max(4);
    let [busy, other] = ["busy", "other"].map(|name| TenantId::new(name).unwrap());
    let _running = [gate.enter(&busy, Class::Request).await, gate.enter(&busy, Class::Rule).await];
    for _ in 0..2 {
        let mut burst: Vec<_> = (0..6).map(|_| Box::pin(gate.enter(&busy, Class::Request))).collect();
        assert!(burst.iter_mut().all(|query| query.now_or_never().is_none()));
        tokio::time::advance(2 * BURST_MAX).await;
        let refused = gate.enter(&busy, Class::Request).now_or_never();
        assert!(matches!(refused, Some(Err(QueryError::Overloaded(Shed::Backlog { waiting: 6 })))));
        assert!(gate.enter(&other, Class::Request).now_or_never().is_none());
        assert!(gate.enter(&busy, Class::Rule).now_or_never().is_none());
    }
}

/// Lets a query arrive after `delay` and run for `length`. Returns its wait, as an error if it was refused.
async fn query(gate: &Gate, class: Class, delay: Duration, length: Duration) -> Result<Duration, Duration> {
    sleep(delay).await;
    let arrived = Instant::now();
    let _permit = gate.enter(&TenantId::anonymous(), class).await.map_err(|_| arrived.elapsed())?;
    let waited = arrived.elapsed();
    sleep(length).await;
    Ok(waited)
}

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn a_burst_is_served_in_order_however_long_it_takes() {
    let gate = Gate::new(1, None, None).with_backlog_max(4);
    let waits = join_all((0..100).map(|at| query(&gate, Class::Request, SECOND / 1000 * at, SECOND))).await;
    assert!(waits.iter().all(Result::is_ok) && waits.is_sorted(), "{waits:?}");
}

#[tokio::test(start_paused = true)]
async fn a_lasting_overload_serves_new_queries_and_ends_within_the_longest_wait() {
    let gate = Gate::new(1, None, None).with_backlog_max(16);
    let began = Instant::now();
    let waits = join_all((0..600).map(|at| query(&gate, Class::Request, SECOND / 10 * at, SECOND))).await;
    assert!(began.elapsed() <= 60 * SECOND + WAIT_MAX + SECOND, "{:?}", began.elapsed());
    assert!(waits.iter().all(|(Ok(waited) | Err(waited))| *waited <= WAIT_MAX), "{waits:?}");

    let mut served: Vec<_> = waits.iter().flatten().copied().collect();
    served.sort();
    assert!(served.len() >= 60 && served[served.len() / 2] < 2 * SECOND, "{served:?}");
    assert_eq!(gate.throttle(None), (waits.len() - served.len()) as u64);
}

#[tokio::test(start_paused = true)]
async fn a_throttle_paces_requests_and_leaves_rules_alone() {
    let gate = Gate::new(40, None, None);
    let flood = |class| join_all((0..20).map(|_| query(&gate, class, SECOND / 10, SECOND)).collect::<Vec<_>>());
    let control = async {
        for _ in 0..30 {
            gate.throttle(Some(0.25));
            sleep(SECOND / 2).await;
        }
    };
    let ((), requests, rules) = tokio::join!(control, flood(Class::Request), flood(Class::Rule));
    assert_eq!(rules, [Ok(Duration::ZERO); 20]);
    assert_eq!(requests.iter().flatten().count(), 3, "{requests:?}");
}

#[tokio::test]
async fn alerts_start_at_once_while_dashboards_hold_the_permit_and_fill_the_queue() {
    let gate = Gate::new(20, Some(1), None);
    let tenant = TenantId::anonymous();
    gate.throttle(Some(0.0625));
    let mut present =
        [Class::Request, Class::Request, Class::Alert, Class::Alert].map(|it| Box::pin(gate.enter(&tenant, it)));
    let outcomes = present.each_mut().map(|query| query.now_or_never());
    assert!(matches!(outcomes, [Some(Ok(_)), None, Some(Ok(_)), None]), "{outcomes:?}");
    assert!(matches!(gate.enter(&tenant, Class::Alert).now_or_never(), Some(Err(QueryError::QueueFull { limit: 1 }))));
}

#[tokio::test(start_paused = true)]
async fn a_flood_of_alerts_is_held_back_too_but_less() {
    let gate = Gate::new(40, None, None);
    let flood = |class| join_all((0..20).map(|_| query(&gate, class, SECOND / 10, SECOND)).collect::<Vec<_>>());
    let control = async {
        for _ in 0..30 {
            gate.throttle(Some(0.125));
            sleep(SECOND / 2).await;
        }
    };
    let ((), requests, alerts) = tokio::join!(control, flood(Class::Request), flood(Class::Alert));
    let [requests, alerts] = [requests, alerts].map(|waits| waits.iter().flatten().count());
    assert!(requests < alerts && alerts < 10, "{requests} and {alerts}");
}

#[tokio::test(start_paused = true)]
async fn clients_that_a_throttled_gate_can_serve_in_time_all_get_their_turn() {
    let gate = Gate::new(20, None, None);
    gate.throttle(Some(1.0));
    let client = async || {
        for _ in 0..200 {
            query(&gate, Class::Request, Duration::ZERO, SECOND / 10).await.expect("no query is shed");
        }
    };
    join_all((0..10).map(|_| client())).await;
}
