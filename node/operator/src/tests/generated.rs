//! Checks the tables with random objects that `testdata/generate.py` has made from the CRD schemas.
//! `PHAROS_OPERATOR_OBJECTS` names another file of objects. Each line of a `.jsonl` file is what `testdata/renew.go` has
//! printed for one object.

use std::collections::BTreeMap;

use pharos_config::ScrapeConfig;

use super::*;
use crate::convert::Objects;

/// What only a trusted namespace can have in its configuration.
const PRIVILEGED: [&str; 4] = ["_file: \"/", "files: [\"", "proxy_from_environment: true", "Ec2SdConfig"];

#[test]
fn every_field_of_the_schemas_has_a_key_and_none_gives_privileges() {
    let default = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/generated.json");
    let text = std::fs::read_to_string(std::env::var("PHAROS_OPERATOR_OBJECTS").as_deref().unwrap_or(default)).unwrap();
    let mut objects = Objects::default();
    objects.add(&serde_json::from_str(&text).unwrap());
    let trusting = Policy { trusted_namespaces: ["*".to_owned()].into(), ..Policy::default() };
    let mut accepted = BTreeMap::<Kind, usize>::new();
    for (id, object) in objects.sorted() {
        let [trusted, untrusted] = [&trusting, &Policy::default()]
            .map(|policy| translate(policy, id.kind, object, &TenantId::anonymous(), &objects.sources));
        assert_eq!(trusted.ignored, [""; 0], "{id}");
        let problem = trusted.outcome.as_ref().err().or(trusted.unavailable.values().next()).map(Rejection::to_string);
        println!("{id}: {}", problem.as_deref().unwrap_or("accepted"));
        match problem {
            Some(text) => {
                assert!(!text.contains("unknown field") && !text.contains("not found in type"), "{id}: {text}")
            }
            None => *accepted.entry(id.kind).or_default() += 1,
        }
        let output = format!("{:?}", untrusted.outcome.ok());
        assert_eq!(PRIVILEGED.into_iter().find(|setting| output.contains(setting)), None, "{id}");
    }
    assert_eq!(accepted.len(), Kind::SELECTABLE.len(), "{accepted:?}");
}

#[test]
fn generated_objects_get_the_verdicts_and_jobs_of_the_operator() {
    let deliberate = [
        // The unused `ingress` of a static Probe has an invalid step.
        "Probe shop/n128",
        // The operator loses an HTTP setting of Azure, and misspells the `availability` of OpenStack.
        "ScrapeConfig shop/n39",
        "ScrapeConfig shop/n75",
        // The operator makes an invalid configuration of a time interval without times.
        "AlertmanagerConfig routing/n41",
    ];
    let found =
        differing(include_str!("../../testdata/generated.json"), include_str!("../../testdata/generated.jsonl"));
    assert_eq!(found, deliberate);
}

#[test]
fn rare_objects_get_the_verdicts_and_jobs_of_the_operator() {
    let found = differing(include_str!("../../testdata/cases.yaml"), include_str!("../../testdata/cases.jsonl"));
    assert_eq!(found, [""; 0]);
}

/// Returns the objects whose verdicts or jobs are not the operator's. Equal jobs give any target the same labels.
fn differing(text: &str, results: &str) -> Vec<String> {
    let mut objects = Objects::default();
    objects.read(text).unwrap_or_else(|error| panic!("{error}"));
    let results: Vec<Value> = results.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let mut policy = Policy { trusted_namespaces: ["*".to_owned()].into(), kubelet_service: None, ..Policy::default() };
    policy.adopt(&json!({"metadata": {"namespace": "monitoring", "name": "k8s"}, "spec": {}})).unwrap();
    assert_eq!(objects.sorted().len(), results.len());
    let mut differing = Vec::new();
    for (id, object) in objects.sorted() {
        let translation = translate(&policy, id.kind, object, &TenantId::anonymous(), &objects.sources);
        // The operator rejects an object that lacks a Secret.
        let found: Option<Vec<ScrapeConfig>> = match &translation.outcome {
            Ok(_) if !translation.unavailable.is_empty() => None,
            Ok(Output::Jobs(jobs)) => Some(jobs.iter().map(|job| ScrapeConfig::clone(&job.config)).collect()),
            Ok(_) => Some(Vec::new()),
            Err(_) => None,
        };
        let name = id.to_string();
        let result = results.iter().find(|result| result["object"] == name).unwrap();
        let expected = jobs_of_operator(result, &policy);
        if found != expected {
            println!("{name}: {:?}\nbut the operator makes {expected:?}", translation.outcome);
            differing.push(name);
        }
    }
    differing
}

/// Returns `None` if the operator rejects the object, or makes an invalid configuration of it.
fn jobs_of_operator(result: &Value, policy: &Policy) -> Option<Vec<ScrapeConfig>> {
    if result["rejected"].is_string() || result["unloadable"].is_string() {
        return None;
    }
    let load = |job: &Value| -> Option<ScrapeConfig> {
        let mut config = parse::<ScrapeConfig>(&format!("{job:#}")).ok()??;
        config.complete(&policy.global).ok()?;
        Some(config)
    };
    result["jobs"].as_array().into_iter().flatten().map(load).collect()
}
