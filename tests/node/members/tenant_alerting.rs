//! Tests of the rules and the Alertmanager of a tenant in a cluster.

use super::Cluster;
use crate::harness::{NO_SCRAPES, Node, eventually, eventually_some, now_ms};
use crate::mimir::{MIMIR_API, RULES, Tenant, alerting_group, set_limits, webhook_config};
use crate::restore::Store;
use crate::webhook::Webhook;

fn active_since(node: &Node) -> String {
    eventually_some("the alert is listed", || {
        Tenant(node, "a").json("/prometheus/api/v1/alerts")["data"]["alerts"][0]["activeAt"].as_str().map(str::to_owned)
    })
}

#[test]
fn a_tenant_is_notified_once_and_keeps_its_alerts_when_a_node_dies() {
    let webhook = Webhook::start();
    let mut cluster = Cluster::with(tempfile::tempdir().unwrap(), 3, NO_SCRAPES, |_| vec![MIMIR_API.to_owned()]);
    set_limits(&cluster.nodes, "");
    assert_eq!(Tenant(&cluster.nodes[0], "a").set_alertmanager(&webhook_config(&webhook.address)).0, 201);
    assert_eq!(Tenant(&cluster.nodes[1], "a").set_group("n", &alerting_group("Down", "vector(1)")).0, 202);
    webhook.wait_for("firing Down");
    let since = active_since(&cluster.nodes[0]);
    for node in &cluster.nodes {
        assert_eq!(active_since(node), since);
        eventually("the node knows of the notification", || {
            let status = Tenant(node, "a").json("/prometheus/api/v1/status/notifications");
            status["data"]["groups"][0]["receivers"][0]["told"][0].is_object()
        });
    }
    assert_eq!(webhook.count("firing Down"), 1);

    let evaluates = |node: &Node| node.get("/metrics").1.contains("rule_group=\"tenant:a/n;Down\"");
    let leader = eventually_some("a node evaluates the group", || cluster.nodes.iter().position(evaluates));
    assert_eq!(Tenant(&cluster.nodes[leader], "a").post_alert("Posted").0, 200);
    let has_sent = !cluster.nodes[leader].get("/metrics").1.contains("notifications_total{integration=\"webhook\"} 0");
    assert_eq!(Tenant(&cluster.nodes[leader], "a").silence("Muted").0, 200);
    cluster.nodes[leader].kill();
    let survivor = &cluster.nodes[(leader + 1) % 3];
    assert_eq!(active_since(survivor), since);
    webhook.wait_for("firing Posted");
    let resolving = alerting_group("Down", "vector(1) > 1");
    eventually("the group is changed", || Tenant(survivor, "a").set_group("n", &resolving).0 == 202);
    webhook.wait_for("resolved Down");
    // Only the death of the sender allows a duplicate.
    assert!(webhook.count("firing Down") <= 1 + usize::from(has_sent), "{:?}", webhook.notes.lock().unwrap());

    let has_silence = |node: &Node| Tenant(node, "a").get("/alertmanager/api/v2/silences").contains("Muted");
    eventually("the silence survives the node that accepted it", || has_silence(survivor));
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes.iter_mut().for_each(Node::relaunch);
    cluster.nodes.iter().for_each(|node| cluster.wait_ready(node));
    eventually("the silence survives a restart of all nodes", || cluster.nodes.iter().all(has_silence));
}

#[test]
fn the_for_timer_of_a_tenant_keeps_running_when_the_evaluating_node_dies() {
    let mut cluster = Cluster::with(tempfile::tempdir().unwrap(), 3, NO_SCRAPES, |_| vec![MIMIR_API.to_owned()]);
    set_limits(&cluster.nodes, "");
    let pending = alerting_group("Down", "vector(1)") + "      for: 1h\n";
    assert_eq!(Tenant(&cluster.nodes[0], "a").set_group("n", &pending).0, 202);
    let since = active_since(&cluster.nodes[0]);
    let evaluates = |node: &Node| node.get("/metrics").1.contains("rule_group=\"tenant:a/n;Down\"");
    let leader = eventually_some("a node evaluates the group", || cluster.nodes.iter().position(evaluates));
    cluster.nodes[leader].kill();

    let killed_at = now_ms();
    let alert = eventually_some("another node evaluates the group", || {
        let rules = Tenant(&cluster.nodes[(leader + 1) % 3], "a").json("/prometheus/api/v1/rules");
        let group = &rules["data"]["groups"][0];
        let evaluated_at = chrono::DateTime::parse_from_rfc3339(group["lastEvaluation"].as_str()?).unwrap();
        (evaluated_at.timestamp_millis() > killed_at && group["rules"][0]["health"] == "ok")
            .then(|| group["rules"][0]["alerts"][0].clone())
    });
    assert_eq!([&alert["state"], &alert["activeAt"]], ["pending", &since]);
}

#[test]
fn a_tenant_is_notified_if_its_alertmanager_cannot_start_on_the_node_that_evaluates_the_rule() {
    let webhook = Webhook::start();
    let flags = |_| vec![MIMIR_API.to_owned(), "--cluster.settle-timeout=2s".to_owned()];
    let cluster = Cluster::with(tempfile::tempdir().unwrap(), 3, NO_SCRAPES, flags);
    set_limits(&cluster.nodes, "");
    assert_eq!(Tenant(&cluster.nodes[0], "a").set_group("n", &alerting_group("Down", "vector(1)")).0, 202);
    let evaluates = |node: &Node| node.get("/metrics").1.contains("rule_group=\"tenant:a/n;Down\"");
    let leader = eventually_some("a node evaluates the group", || cluster.nodes.iter().position(evaluates));
    std::fs::write(cluster.own.path().join(format!("{leader}/data/tenant-alertmanagers")), "not a folder").unwrap();

    let healthy = Tenant(&cluster.nodes[(leader + 1) % 3], "a");
    assert_eq!(healthy.set_alertmanager(&webhook_config(&webhook.address)).0, 201);
    cluster.nodes[leader].wait_for_log("cannot open the notification log");
    webhook.wait_for("firing Down");
}

#[test]
fn a_tenant_is_configured_during_an_outage_of_the_store_and_is_restored_from_it() {
    let own = tempfile::tempdir().unwrap();
    let webhook = Webhook::start();
    let store = Store::in_folder(own.path());
    let key = own.path().join("state.key");
    let aside = own.path().join("aside");
    std::fs::write(&key, "5a".repeat(32)).unwrap();
    let mut flags = vec![MIMIR_API.to_owned(), format!("--object-store.state-key-file={}", key.display())];
    // The store is a link, so that an outage begins and ends atomically.
    let point_store_to = |target: &std::path::Path| {
        let link = store.path.with_extension("link");
        std::os::unix::fs::symlink(target, &link).unwrap();
        std::fs::rename(link, &store.path).unwrap();
    };
    std::fs::create_dir(&aside).unwrap();
    point_store_to(&aside);
    let old = Cluster::with(own, 1, NO_SCRAPES, |_| flags.clone());
    set_limits(&old.nodes, "");
    store.wait_for_state("limits.yml");

    point_store_to(&key);
    let a = Tenant(&old.nodes[0], "a");
    assert_eq!(a.set_alertmanager(&webhook_config(&webhook.address)).0, 201);
    assert_eq!((a.set_group("n", &alerting_group("Down", "vector(1)")).0, a.silence("Muted").0), (202, 200));
    webhook.wait_for("firing Down");
    old.nodes[0].wait_for_log("cannot back up");
    point_store_to(&aside);
    assert!(!store.wait_for_state("Muted").contains(&webhook.address));
    let stored =
        |tenant: Tenant<'_>| [RULES, "/api/v1/alerts", "/alertmanager/api/v2/silences"].map(|it| tenant.get(it));
    let before = stored(a);

    let Cluster { own, nodes, .. } = old;
    drop(nodes);
    std::fs::remove_dir_all(own.path().join("0")).unwrap();
    flags.extend(store.documented_flags("Restore from the object store"));
    let new = Cluster::launch(own, 1, NO_SCRAPES, |_| flags.clone());
    assert_eq!(stored(Tenant(&new.nodes[0], "a")), before);
    eventually("the restored cluster notifies", || webhook.count("firing Down") > 1);
}
