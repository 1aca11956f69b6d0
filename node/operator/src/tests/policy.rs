use super::*;

fn adopting(spec: &str) -> Policy {
    let mut policy = Policy::default();
    policy.adopt(&json!({"metadata": {"namespace": "monitoring", "name": "k8s"}, "spec": yaml(spec)})).unwrap();
    policy
}

#[test]
fn selectors_have_the_syntax_of_kubectl() {
    let labels = Labels::from([("a".to_owned(), "1".to_owned())]);
    let matches = |text: &str| text.parse::<Selector>().ok().map(|selector| selector.matches(&labels));
    for text in ["", "a", "!b", "a=1", "a == 1, b!=2", "a in (2, 1),b notin (3)"] {
        assert_eq!(matches(text), Some(true), "{text}");
        assert_eq!(matches(&text.parse::<Selector>().unwrap().to_string()), Some(true), "{text}");
    }
    assert_eq!(["b", "a!=1", "a in (2)", "a=1,b=2"].map(matches), [Some(false); 4]);
    assert_eq!(["a b", "a=b=c", "a in x", "a in (x", "=x"].map(matches), [None; 5]);
}

#[test]
fn an_adopted_object_selects_as_in_the_operator() {
    let policy = adopting(
        "{serviceMonitorSelector: {matchLabels: {release: stack}}, serviceMonitorNamespaceSelector: {}, probeSelector: {},
          ruleSelector: {}, ruleNamespaceSelector: {}}",
    );
    let reasons =
        Kind::SELECTABLE.map(|kind| policy.select(kind, &object("{}"), &Labels::new()).err().unwrap_or_default());
    let expected = [
        "its labels do not match the selector release=stack",
        "there is no selector for PodMonitor objects",
        "the labels of its namespace do not match the selector kubernetes.io/metadata.name=monitoring",
        "there is no selector for ScrapeConfig objects",
        "",
        "",
    ];
    assert_eq!(reasons, expected);
    assert_eq!(policy.global.external_labels, Labels::from([("prometheus".to_owned(), "monitoring/k8s".to_owned())]));
}

#[test]
fn the_own_namespace_of_discovery_is_that_of_the_adopted_object_or_else_of_the_nodes() {
    let spec = "kubernetesSDConfigs: [{role: Pod, namespaces: {ownNamespace: true, names: [a]}}]";
    for (policy, own) in [(adopting("{}"), "monitoring"), (Policy::default(), "nodes")] {
        let found = job(&Policy { own_namespace: "nodes".to_owned(), ..policy }, Kind::ScrapeConfig, spec);
        let namespaces = &found.config.discovery.kubernetes_sd_configs[0].namespaces;
        assert_eq!((namespaces.own_namespace, namespaces.names.join(" ")), (false, format!("a {own}")));
    }
}

#[test]
fn an_invalid_prometheus_object_is_not_adopted() {
    for spec in ["scrapeTimeout: 1h", "scrapeClasses: [{name: c, relabelings: [{action: hashmod}]}]"] {
        let mut policy = Policy::default();
        assert!(policy.adopt(&object(spec)).is_err(), "{spec}");
        assert!(policy.adopted.is_none() && policy.selections.is_empty());
    }
}

#[test]
fn the_token_of_a_scrape_class_is_only_for_trusted_namespaces() {
    let mut policy = adopting("scrapeClasses: [{name: c, default: true, authorization: {credentialsFile: /token}}]");
    assert_eq!(job(&policy, Kind::ScrapeConfig, "{}").config.http.authorization, None);
    policy.trusted_namespaces.insert("shop".into());
    assert_eq!(
        job(&policy, Kind::ScrapeConfig, "{}").config.http.authorization.as_ref().unwrap().credentials_file,
        "/token"
    );
}

#[test]
fn additional_jobs_come_from_a_secret_that_errors_do_not_quote() {
    let read = |jobs: &str| {
        let spec = "{additionalScrapeConfigs: {name: login, key: k}, replicas: 2}";
        translated(&Policy::default(), Kind::Prometheus, spec, &login(&format!("k: '{jobs}'")))
    };
    let good = read("[{job_name: extra}]");
    assert_eq!(
        (jobs_of(&good)[0].config.job_name.as_str(), &good.ignored[..]),
        ("extra", &["spec.replicas".to_owned()][..])
    );
    for jobs in
        ["[{job_name: a, hidden: 1}]", "[{job_name: hidden}, {job_name: hidden}]", "[{job_name: probe/hidden/b}]"]
    {
        let bad = read(jobs);
        assert!(jobs_of(&bad).is_empty() && !bad.unavailable["additionalScrapeConfigs"].to_string().contains("hidden"));
    }
}

#[test]
fn rules_stay_in_their_tenant_and_their_enforced_namespace() {
    let spec =
        "groups: [{name: g, source_tenants: [other], rules: [{record: r, expr: 'a{ns=\"other\"} + rate(b[1m])'}]}]";
    let translation = translated(&adopting("enforcedNamespaceLabel: ns"), Kind::PrometheusRule, spec, &Sources::new());
    let Ok(Output::Rules(groups)) = &translation.outcome else { panic!("{translation:?}") };
    let group = &groups[0];
    let rule = &groups[0].group.rules[0];
    assert_eq!((&*group.key(), group.interval_ms), ("prometheusRule/shop/web;g", 30_000));
    assert_eq!((rule.query(), rule.labels()["ns"]), ("a{ns=\"shop\"} + rate(b{ns=\"shop\"}[1m])", "shop"));
    assert!(group.group.source_tenants.is_empty());
    assert_eq!(translation.ignored, ["spec.groups[0].source_tenants"]);
    let broken = "groups: [{name: g, rules: [{alert: A, expr: 'up =='}]}]";
    check_rejected(
        &Policy::default(),
        Kind::PrometheusRule,
        broken,
        "spec.groups: group \"g\", rule 1, \"A\": could not parse",
    );
}

#[test]
fn mechanisms_routes_and_patterns_count_towards_the_limits() {
    let limits = Limits { jobs: 2, routes: 2, bytes: 100_000, ..Limits::default() };
    let policy = Policy { limits, ..Policy::default() };
    for (kind, spec, reason) in [
        (Kind::ScrapeConfig, "dnsSDConfigs: [{names: [a]}, {names: [b]}, {names: [c]}]", "3 jobs"),
        (Kind::ScrapeConfig, "relabelings: [{action: drop, regex: '.{900}a'}]", "bytes"),
        (
            Kind::AlertmanagerConfig,
            "{route: {receiver: r, routes: [{}]}, inhibitRules: [{}], receivers: [{name: r}]}",
            "3 routes",
        ),
    ] {
        let output = translated(&policy, kind, spec, &Sources::new()).outcome.unwrap();
        let rejection = Quota::default().admit(&policy, "shop", &output).expect_err(spec);
        assert!(rejection.to_string().contains(reason), "{rejection}");
    }
}

#[test]
fn an_object_beyond_the_limit_of_its_namespace_is_not_counted() {
    let policy = Policy { limits: Limits { jobs: 3, ..Limits::default() }, ..trusting() };
    let one = job(&policy, Kind::ScrapeConfig, "{}");
    let mut quota = Quota::default();
    let admit = |(namespace, jobs)| quota.admit(&policy, namespace, &Output::Jobs(vec![one.clone(); jobs])).is_ok();
    assert_eq!([("a", 2), ("a", 2), ("a", 1), ("b", 3), ("shop", 9)].map(admit), [true, false, true, true, true]);
}
