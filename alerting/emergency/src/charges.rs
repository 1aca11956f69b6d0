//! Charges the alerts of the ledger that no rule accounts for to the budget for alerts.
//!
//! A rule that has adopted an alert charges it. The reachable node with the lowest ID charges the others in the same way,
//! so each alert counts once on all nodes, and rules admit only what fits beside the ledger.

use std::collections::HashMap;

use pharos_alerting::budget::Use;
use pharos_rules::gap::times::{TICK_MS, duration};
use tokio::time::sleep;

use crate::context::Context;

pub(crate) async fn run(context: &Context) {
    let mut accounts = HashMap::new();
    loop {
        let due = uncharged_bytes(context);
        accounts.retain(|tenant, _| due.contains_key(tenant));
        for (tenant, bytes) in due {
            let open = |tenant: &String| context.alert_budget.account(tenant, Use::Rules);
            accounts.entry(tenant).or_insert_with_key(open).set(bytes);
        }
        sleep(duration(TICK_MS)).await;
    }
}

/// Returns the bytes that this node has to charge to each tenant.
fn uncharged_bytes(context: &Context) -> HashMap<String, usize> {
    let exchange = &context.exchange;
    let ledger = exchange.ledger.lock().clone();
    let view = exchange.view();
    let mut bytes = HashMap::new();
    if ledger.alert_count() == 0 || view.reachable_peers.iter().any(|peer| *peer < view.own) {
        return bytes;
    }

    let mut running = HashMap::new();
    if exchange.has_evaluation() || exchange.led_for_ms().is_some() {
        for (tenant, manager) in context.host.rule_managers() {
            running.extend(manager.configured().into_iter().map(|group| ((tenant.to_string(), group.key()), group)));
        }
    }

    for (tenant, group, entry) in ledger.entries() {
        let adopter = running.get(&(tenant.to_owned(), group.into())).map(|group| &**group);
        *bytes.entry(tenant.to_owned()).or_default() += entry.state.unadopted_bytes(adopter);
    }
    bytes
}
