use pharos_config::{DiscoveryConfigs, PromDuration};

use super::*;

#[test]
fn a_timeout_that_exceeds_the_global_interval_gets_the_operators_interval() {
    let mut policy = Policy::default();
    policy.global.scrape_interval = PromDuration::from_secs(15);
    let interval = |spec| job(&policy, Kind::ServiceMonitor, spec).config.scrape_interval.to_string();
    assert_eq!(interval("endpoints: [{scrapeTimeout: 20s}]"), "30s");
    assert_eq!(interval("endpoints: [{scrapeTimeout: 12s}]"), "15s");
    let spec = "endpoints: [{}, {interval: 5s, scrapeTimeout: 20s}]";
    check_rejected(&policy, Kind::ServiceMonitor, spec, "spec.endpoints[1]: scrape timeout greater");
}

#[test]
fn what_would_break_other_jobs_is_rejected() {
    let policy = Policy { reserved_jobs: ["scrapeConfig/shop/web".to_owned()].into(), ..Policy::default() };
    check_rejected(&policy, Kind::ScrapeConfig, "{}", "already has a job");
    let copied = format!("{{podTargetLabels: [{}], podMetricsEndpoints: [{}]}}", "l".repeat(50_000), "{},".repeat(100));
    let patterns = "{action: drop, regex: '(.{900}a){1}[a-z]{900}'},".repeat(500);
    for (spec, reason) in [
        ("podMetricsEndpoints: [{relabelings: [{action: drop, regex: '('}]}]", "spec.podMetricsEndpoints[0]: "),
        ("podMetricsEndpoints: [{interval: 1ms}]", "at least 1s"),
        ("selector: {matchLabels: {app: 'a|b'}}", "spec.selector: \"a|b\" is not a valid label value"),
        (&copied, "larger than"),
        (&format!("podMetricsEndpoints: [{{relabelings: [{patterns}]}}]"), "regular expressions"),
    ] {
        check_rejected(&policy, Kind::PodMonitor, spec, reason);
    }
}

#[test]
fn only_trusted_namespaces_use_the_files_and_identity_of_the_node() {
    let oauth2 = "clientId: {secret: {name: a, key: b}}, tokenUrl: 'http://t'";
    for spec in [
        "bearerTokenFile: /f",
        "authorization: {credentialsFile: /f}",
        "tlsConfig: {caFile: /f}",
        "tlsConfig: {certFile: /f, keyFile: /f}",
        "proxyFromEnvironment: true",
        &format!("oauth2: {{{oauth2}, tlsConfig: {{caFile: /f}}}}"),
        "httpSDConfigs: [{url: 'http://h', proxyFromEnvironment: true}]",
        "fileSDConfigs: [{files: [f.json]}]",
        "ec2SDConfigs: [{region: r}]",
        "lightSailSDConfigs: [{region: r}]",
        "gceSDConfigs: [{project: p, zone: z}]",
        "azureSDConfigs: [{subscriptionID: s, authenticationMethod: SDK}]",
        "openstackSDConfigs: [{region: r, role: Instance}]",
        "dockerSDConfigs: [{host: 'unix:///s'}]",
        "dockerSwarmSDConfigs: [{host: 'unix:///s', role: Nodes}]",
        "consulSDConfigs: [{server: 'unix:///s'}]",
    ] {
        job(&trusting(), Kind::ScrapeConfig, spec);
        check_rejected(&Policy::default(), Kind::ScrapeConfig, spec, "only trusted namespaces");
    }
}

#[test]
fn a_field_that_no_table_lists_is_reported_and_not_copied() {
    let spec = "{scrapeFailureLogFile: /f, kubernetesSDConfigs: [{role: Pod, kubeconfig_file: /f}]}";
    let translation = translated(&Policy::default(), Kind::ScrapeConfig, spec, &Sources::new());
    assert_eq!(translation.ignored, ["spec.kubernetesSDConfigs[0].kubeconfig_file", "spec.scrapeFailureLogFile"]);
    assert!(!format!("{:?}", jobs_of(&translation)).contains("/f"));
}

#[test]
fn names_cannot_leave_their_namespace() {
    let policy = Policy::default();
    let kind = Kind::ServiceMonitor;
    check_rejected(
        &policy,
        kind,
        "endpoints: [{bearerTokenSecret: {name: ../../a/secrets/b, key: k}}]",
        "same namespace",
    );
    check_rejected(&policy, kind, "{namespaceSelector: {matchNames: [a/services/b]}, endpoints: [{}]}", "not the name");
    let spec = "endpoints: [{bearerTokenSecret: {namespace: other, name: login, key: k}}]";
    assert!(translated(&policy, kind, spec, &Sources::new()).references.iter().eq(login("{}").keys()));
}

#[test]
fn relabeling_cannot_choose_the_tenant_a_socket_or_a_tiny_interval() {
    let spec = "{kubernetesSDConfigs: [{role: Pod}], relabelings: [{action: labelmap, regex: 'x(.*)'}]}";
    let found = group("h:1", "x__tenant_id__=other x__unix_socket__=/s");
    let outcome = |policy: &Policy| {
        let job = job(policy, Kind::ScrapeConfig, spec);
        let target = targets(&job, &found).remove(0);
        let namespaces = job.config.discovery.kubernetes_sd_configs[0].namespaces.names.join(",");
        format!("{} {} {namespaces}", target.tenant.as_str(), target.socket.is_some())
    };
    let by_name = Policy { tenancy: Tenancy::NamespaceName, ..Policy::default() };
    assert_eq!(
        [&trusting(), &Policy::default(), &by_name].map(outcome),
        ["other true ", "anonymous false ", "shop false shop"]
    );
    let job = job(&Policy::default(), Kind::ScrapeConfig, spec);
    let count = |interval| {
        targets(&job, &group("h:1", &format!("x__scrape_interval__={interval} x__scrape_timeout__=1ms"))).len()
    };
    assert_eq!(["5ms", "0s10ms", "1s", "1m30s", "10m"].map(count), [0, 0, 1, 1, 1]);
    check_rejected(&by_name, Kind::ScrapeConfig, "kubernetesSDConfigs: [{role: Node}]", "only its own namespace");
}

#[test]
fn a_missing_secret_stops_only_its_job() {
    let token = |name, key| format!("{{bearerTokenSecret: {{name: {name}, key: {key}}}}}");
    let spec = format!("endpoints: [{}, {}, {}, {{}}]", token("login", "k"), token("login", "x"), token("gone", "k"));
    let translation = translated(&Policy::default(), Kind::ServiceMonitor, &spec, &login("k: word"));
    let problems: Vec<_> = translation.unavailable.iter().map(|(job, problem)| format!("{job}: {problem}")).collect();
    let expected = [
        "serviceMonitor/shop/web/1: Secret shop/login has no key \"x\"",
        "serviceMonitor/shop/web/2: Secret shop/gone does not exist or is not readable",
    ];
    assert_eq!((problems, translation.references.len()), (expected.map(String::from).into(), 2));
    let jobs = jobs_of(&translation);
    assert!(jobs.iter().map(|job| job.config.discovery != DiscoveryConfigs::default()).eq([true, false, false, true]));
    assert_eq!(jobs[0].config.http.authorization.as_ref().unwrap().credentials.expose(), "word");
}

#[test]
fn the_kubelet_monitor_gets_the_same_targets_from_nodes_as_from_the_service() {
    let spec = "{jobLabel: k8s-app, namespaceSelector: {matchNames: [kube-system]}, selector: {matchLabels: {k8s-app: kubelet}},
        endpoints: [{port: https-metrics, relabelings: [{sourceLabels: [__metrics_path__], targetLabel: metrics_path}]}]}";
    let of_service = "K_namespace=kube-system K_service_name=web K_service_label_k8s_app=kubelet K_service_labelpresent_k8s_app=true \
                      K_endpoint_port_name=https-metrics K_endpoint_address_target_kind=Node K_endpoint_address_target_name=n1";
    let of_service = group("10.0.0.1:10250", of_service);
    let of_node = group("10.0.0.1:10250", "K_node_name=n1 instance=n1");
    let as_operator = job(&Policy { kubelet_service: None, ..Policy::default() }, Kind::ServiceMonitor, spec);
    let ours = job(&Policy::default(), Kind::ServiceMonitor, spec);
    let expected = targets(&as_operator, &of_service).remove(0);
    let found = targets(&ours, &of_node).remove(0);
    assert_eq!((&found.labels, &found.url_text), (&expected.labels, &expected.url_text));
    assert_eq!([found.labels.get("job"), found.labels.get("node")], [Some("kubelet"), Some("n1")]);
    assert!(targets(&ours, &of_service).is_empty());
    let roles = |job: Job| job.config.discovery.kubernetes_sd_configs.len();
    let of_all = job(
        &Policy::default(),
        Kind::ServiceMonitor,
        "{namespaceSelector: {any: true}, endpoints: [{port: https-metrics}]}",
    );
    assert_eq!([ours, of_all].map(roles), [2, 1]);
}

#[test]
fn the_step_that_loses_the_last_target_is_named() {
    let spec = "{selector: {matchLabels: {app: web}}, endpoints: [{port: http, relabelings: [{action: drop, sourceLabels: [x], regex: '1'}]}]}";
    let job = job(&Policy::default(), Kind::ServiceMonitor, spec);
    let matching = "K_service_label_app=web K_service_labelpresent_app=true";
    let with_port = format!("{matching} K_endpoint_port_name=http");
    let groups = ["", matching, &format!("{with_port} x=1"), &with_port].map(|labels| group("h:1", labels));
    assert_eq!(job.survivors(&groups), Survivors { namespace: 4, labels: 3, port: 2, relabeling: 1 });
    let expected = [
        "there is no Service with endpoints in namespace shop",
        "no Service with endpoints in namespace shop matches the selector app=web",
        "no Service with endpoints that matches the selector has a port named \"http\"",
        "relabeling drops all 1 targets",
        "",
    ];
    assert_eq!([0, 1, 2, 3, 4].map(|count| job.explain(job.survivors(&groups[..count])).unwrap_or_default()), expected);
}
