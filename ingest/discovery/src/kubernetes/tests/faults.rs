//! Tests failures between discovery and the API server. No failure may drop existing targets or keep deleted ones.

use pharos_test_server::kubernetes::Cut;
use serde_json::json;

use super::*;

fn pod(name: &str, ip: u32) -> serde_json::Value {
    json!({
        "kind": "Pod",
        "apiVersion": "v1",
        "metadata": {"name": name, "namespace": "n", "uid": name, "labels": {"ip": ip.to_string()}},
        "spec": {"nodeName": "w", "containers": [{"name": "c", "image": "i", "ports": [{"containerPort": 80}]}]},
        "status": {"phase": "Running", "podIP": format!("10.0.{}.{}", ip / 256, ip % 256)},
    })
}

/// Returns the targets that a newly started discovery finds.
async fn fresh(cluster: &Cluster, config: &str) -> Lines {
    Running::of(cluster, config).next().await
}

#[tokio::test]
async fn pods_come_change_and_go() {
    let cluster = Cluster::start().await;
    let mut running = Running::of(&cluster, "role: pod");
    assert_eq!(running.next().await, Lines::new());
    cluster.put(pod("a", 1));
    running.until(&fresh(&cluster, "role: pod").await).await;
    cluster.put(pod("a", 2));
    let second = fresh(&cluster, "role: pod").await;
    assert!(second.first().unwrap().starts_with("{__address__=\"10.0.0.2:80\", "), "{second:?}");
    running.until(&second).await;
    cluster.delete("pods", "n", "a");
    running.until(&Lines::new()).await;
    for (event, times) in [("add", 1), ("update", 1), ("delete", 1)] {
        let line = format!("prometheus_sd_kubernetes_events_total{{event=\"{event}\",role=\"pod\"}} {times}");
        assert!(running.sample(&line), "{line}");
    }
    assert!(running.sample("prometheus_sd_kubernetes_failures_total 0"));
}

#[tokio::test]
async fn lists_are_paginated_and_an_expired_list_restarts() {
    let cluster = Cluster::start().await;
    (0..1200).for_each(|i| cluster.put(pod(&format!("p{i}"), i)));
    cluster.expire_page(2);
    let mut running = Running::of(&cluster, "role: pod");
    assert_eq!(running.next().await.len(), 1200);
    assert_eq!(cluster.count_requests("limit=500", true), 6);
    // Only the first page of the first list may come from the server's cache.
    assert_eq!(cluster.count_requests("resourceVersion=0", true), 1);
    assert!(running.sample("prometheus_sd_kubernetes_failures_total 1"));
}

#[tokio::test]
async fn objects_deleted_between_watches_are_removed() {
    let cluster = Cluster::start().await;
    cluster.put(pod("a", 1));
    cluster.put(pod("b", 2));
    let mut running = Running::of(&cluster, "role: pod");
    running.next().await;
    for how in [Cut::Between, Cut::Expired] {
        wait_for(|| cluster.watches() == 1).await;
        // The resource version has expired, which is reported once in a response and once in an event.
        cluster.refuse(503, "starting");
        cluster.cut(how);
        cluster.delete("pods", "n", "a");
        cluster.put(pod("c", 3));
        cluster.forget_events();
        running.until(&fresh(&cluster, "role: pod").await).await;
        cluster.put(pod("a", 1));
        running.until(&fresh(&cluster, "role: pod").await).await;
    }
}

#[tokio::test]
async fn bookmarks_are_where_a_watch_goes_on() {
    let cluster = Cluster::start().await;
    cluster.put(pod("a", 1));
    let mut running = Running::of(&cluster, "role: pod");
    let reported = running.next().await;
    wait_for(|| cluster.watches() == 1).await;
    cluster.forget_events();
    cluster.bookmark();
    cluster.cut(Cut::Between);
    wait_for(|| cluster.watches() == 1).await;
    assert_eq!(cluster.count_requests("watch=true", false), 1, "it need not list again");
    assert_eq!(lines(&running.reported), reported);
}

#[tokio::test]
async fn failed_requests_keep_the_known_targets_and_are_counted() {
    let cluster = Cluster::start().await;
    cluster.put(pod("a", 1));
    let mut running = Running::of(&cluster, "role: pod");
    let reported = running.next().await;
    wait_for(|| cluster.watches() == 1).await;
    for code in [403, 429, 500] {
        cluster.refuse(code, "no");
    }
    cluster.cut(Cut::Amid);
    wait_for(|| running.sample("prometheus_sd_kubernetes_failures_total 4")).await;
    wait_for(|| cluster.watches() == 1).await;
    assert_eq!(lines(&running.reported), reported);
    cluster.put(pod("b", 2));
    assert_eq!(running.next().await.len(), 2);
}

/// As in Prometheus, objects that only contribute a label are allowed to be unreadable.
#[tokio::test]
async fn endpoints_are_found_without_the_right_to_read_replica_sets() {
    let cluster = Cluster::start().await;
    cluster.put_all(OBJECTS);
    cluster.forbid("replicasets");
    let mut running = Running::of(&cluster, "role: endpoints, attach_metadata: {deployment: true}");
    assert!(!running.next().await.is_empty());
}

#[tokio::test]
async fn a_namespace_that_may_not_be_read_keeps_no_targets_of_others() {
    let cluster = Cluster::start().await;
    cluster.put(pod("a", 1));
    cluster.forbid("other/pods");
    let mut running = Running::of(&cluster, "role: pod, namespaces: {names: [n, other]}");
    assert_eq!(running.next().await.len(), 1);
    cluster.put(pod("b", 2));
    assert_eq!(running.next().await.len(), 2);
}

#[tokio::test]
async fn a_token_in_a_file_is_read_again() {
    let cluster = Cluster::start().await;
    cluster.put(pod("a", 1));
    cluster.want_token("one");
    let folder = tempfile::tempdir().unwrap();
    let token = folder.path().join("token");
    std::fs::write(&token, "one\n").unwrap();
    let server = cluster.server.url("");
    let config = format!("{{role: pod, api_server: '{server}', bearer_token_file: '{}'}}", token.display());
    let mut running = Running::start(&config, ServiceAccount::default());
    running.next().await;
    wait_for(|| cluster.watches() == 1).await;
    cluster.want_token("two");
    std::fs::write(&token, "two\n").unwrap();
    cluster.cut(Cut::Between);
    cluster.put(pod("b", 2));
    assert_eq!(running.next().await.len(), 2);
    assert!(running.sample("prometheus_sd_kubernetes_failures_total 0"));
}

#[tokio::test]
async fn the_program_of_a_kubeconfig_is_run_again_when_its_token_is_refused() {
    let cluster = Cluster::start().await;
    cluster.put(pod("a", 1));
    cluster.want_token("one");
    let folder = tempfile::tempdir().unwrap();
    let token = folder.path().join("token");
    let kubeconfig = folder.path().join("config");
    let print = |text: &str| std::fs::write(&token, format!(r#"{{"status": {{"token": "{text}"}}}}"#)).unwrap();
    print("one");
    let text = format!(
        "current-context: a\ncontexts: [{{name: a, context: {{cluster: c, user: u}}}}]\nclusters: [{{name: c, cluster: {{server: '{}'}}}}]\n\
         users: [{{name: u, user: {{exec: {{command: cat, args: ['{}'], env: null}}}}}}]\n",
        cluster.server.url(""),
        token.display()
    );
    std::fs::write(&kubeconfig, text).unwrap();
    let config = format!("{{role: pod, kubeconfig_file: '{}'}}", kubeconfig.display());
    let mut running = Running::start(&config, ServiceAccount::default());
    running.next().await;
    wait_for(|| cluster.watches() == 1).await;
    print("two");
    cluster.want_token("two");
    cluster.cut(Cut::Between);
    cluster.put(pod("b", 2));
    while running.next().await.len() < 2 {}
    assert_eq!(cluster.server.last_header("authorization"), "Bearer two");
}

/// A seeded pseudo-random number generator.
struct Random(u64);

impl Random {
    fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % end
    }
}

#[tokio::test]
async fn after_any_changes_and_cuts_the_targets_are_those_of_a_fresh_list() {
    let all: serde_json::Value = serde_json::from_str(OBJECTS).unwrap();
    let objects = all["items"].as_array().unwrap();
    let attach = "attach_metadata: {node: true, namespace: true, deployment: true, cronjob: true}";
    for seed in 0..6 {
        let mut random = Random(seed);
        let cluster = Cluster::start().await;
        let configs = ["pod", "endpoints", "endpointslice"].map(|role| format!("role: {role}, {attach}"));
        let mut running = configs.each_ref().map(|config| Running::of(&cluster, config));
        for _ in 0..150 {
            let object = &objects[random.below(objects.len() as u64) as usize];
            let meta = &object["metadata"];
            match random.below(12) {
                0 => cluster.cut(Cut::Between),
                1 => cluster.cut(Cut::Amid),
                2 => cluster.cut(Cut::Expired),
                3 => cluster.forget_events(),
                4 => cluster.bookmark(),
                5 => cluster.refuse([401, 410, 500][random.below(3) as usize], "not now"),
                6 | 7 => {
                    let resource =
                        format!("{}s", object["kind"].as_str().unwrap().to_lowercase().trim_end_matches('s'));
                    let resource = resource.replace("ingres", "ingresses");
                    let namespace = meta["namespace"].as_str().unwrap_or_default();
                    cluster.delete(&resource, namespace, meta["name"].as_str().unwrap());
                }
                _ => {
                    let mut object = object.clone();
                    object["metadata"]["labels"]["turn"] = random.below(3).to_string().into();
                    cluster.put(object);
                }
            }
            tokio::task::yield_now().await;
        }
        for (running, config) in running.iter_mut().zip(&configs) {
            running.until(&fresh(&cluster, config).await).await;
        }
    }
}
