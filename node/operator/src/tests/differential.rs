//! Compares verdicts, configurations and final target labels with those that the operator's own code gave for generated
//! objects. `testdata/renew.go` says how they are recorded. `PHAROS_OPERATOR_CASES` names another recording.

use std::collections::BTreeMap;
use std::path::Path;

use pharos_alertmanager::config::Config;
use pharos_config::{GlobalConfig, ScrapeConfig};
use pharos_rules::check::{UnknownKeys, read_groups};
use pharos_rules::group::{Group, Rule};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::*;
use crate::convert::Objects;
use crate::fields::items;

const TESTDATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata");

#[test]
fn generated_objects_give_what_the_operator_gives() {
    let path = std::env::var("PHAROS_OPERATOR_CASES").unwrap_or_else(|_| format!("{TESTDATA}/recorded.json"));
    let recorded: Value = serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
    let deliberate = std::fs::read_to_string(format!("{TESTDATA}/differences.txt")).unwrap();
    let deliberate: Vec<&str> = deliberate.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    let mut objects = Objects::default();
    objects.add(&json!({"kind": "List", "items": recorded["sources"]}));
    let (mut counts, mut unexplained) = (BTreeMap::<String, usize>::new(), Vec::new());
    for case in items(&recorded["cases"]) {
        let (mut differences, object) = (Vec::new(), &case["object"]);
        let verdict = compare(&recorded, case, &objects.sources, &mut differences);
        let outcome = if differences.is_empty() { "equal" } else { "different" };
        *counts.entry(format!("{} {verdict}, {outcome}", object["kind"].as_str().unwrap())).or_default() += 1;
        for difference in differences {
            match deliberate.iter().find(|line| line.split(" ... ").all(|part| difference.contains(part))) {
                Some(line) => *counts.entry(format!("deliberate: {line}")).or_default() += 1,
                None => unexplained.push(format!("{}: {difference}", object["metadata"]["name"])),
            }
        }
    }
    println!("{counts:#?}");
    assert!(unexplained.is_empty(), "{}", unexplained.join("\n"));
    for kind in Kind::SELECTABLE {
        assert!(counts.contains_key(&format!("{kind} accepted, equal")), "no {kind} was compared");
    }
}

/// Adds the differences of one case, and returns our verdict.
fn compare(recorded: &Value, case: &Value, sources: &Sources, differences: &mut Vec<String>) -> &'static str {
    let (object, prometheus) =
        (&case["object"], &recorded["prometheuses"][case["prometheus"].as_u64().unwrap() as usize]);
    let kind = Kind::from_name(object["kind"].as_str().unwrap()).unwrap();
    let base = Config::parse(recorded["alertmanager"].as_str().unwrap(), Path::new(""), Default::default()).unwrap();
    let mut policy = Policy {
        own_namespace: "monitoring".into(),
        trusted_namespaces: ["*".to_owned()].into(),
        matcher_strategy: case["strategy"].as_str().unwrap_or("None").parse().unwrap(),
        kubelet_service: None,
        alertmanager: base.global,
        ..Policy::default()
    };
    policy.adopt(prometheus).unwrap();
    let namespace_labels = Labels::deserialize(&recorded["namespaces"][ObjectId::of(kind, object).namespace]).unwrap();
    let translation = translate(&policy, kind, object, &TenantId::anonymous(), sources);
    let problem = translation.outcome.as_ref().err().or(translation.unavailable.values().next());
    let (verdict, reason) = match (policy.select(kind, object, &namespace_labels), problem) {
        (Err(reason), _) => ("unselected", reason),
        (Ok(()), Some(problem)) => ("rejected", problem.to_string()),
        (Ok(()), None) => ("accepted", String::new()),
    };
    // The operator accepts some objects whose jobs then invalidate its whole configuration.
    let jobs = items(&case["jobs"]).map(|job| {
        let mut job: ScrapeConfig = read(job)?;
        job.complete(&read::<GlobalConfig>(&prometheus["generated"])?).map_err(|error| error.to_string()).map(|()| job)
    });
    let jobs: Result<Vec<_>, String> = jobs.collect();
    let theirs = if jobs.is_err() { "accepted with an invalid job" } else { case["verdict"].as_str().unwrap() };
    if verdict != theirs {
        let their_reason = jobs.err().unwrap_or_else(|| case["reason"].as_str().unwrap_or_default().to_owned());
        differences.push(format!("{kind} is {verdict} ({reason}), but in the operator {theirs} ({their_reason})"));
        return verdict;
    }
    match translation.outcome {
        Ok(Output::Jobs(ours)) if verdict == "accepted" => {
            let theirs = jobs.unwrap();
            assert_eq!(ours.len(), theirs.len());
            for (at, (ours, theirs)) in ours.iter().zip(theirs).enumerate() {
                compare_jobs(ours, theirs, differences);
                diff(
                    &format!("{kind} labels"),
                    &final_labels(ours, &recorded["targets"]),
                    &case["labels"][at],
                    differences,
                );
            }
        }
        Ok(Output::Rules(ours)) if verdict == "accepted" => {
            let theirs =
                read_groups(&format!("{:#}", case["rules"]), UnknownKeys::Rejected, &policy.parser).unwrap().groups;
            let ours = ours.into_iter().map(|it| canonical(it.group)).collect();
            diff("rules", &ours, &theirs.into_iter().map(canonical).collect(), differences);
        }
        Ok(Output::Alerting(ours)) if verdict == "accepted" => {
            let mut theirs =
                Config::parse(case["alertmanager"].as_str().unwrap(), Path::new(""), policy.grammar).unwrap();
            theirs.receivers.remove(0);
            theirs.route.receiver.clone_from(&ours.config.route.receiver);
            let printed = [&ours.config, &theirs].map(|config| yaml(&config.to_yaml()));
            diff("alertmanager", &printed[0], &printed[1], differences);
            if printed[0] == printed[1] && ours.config.receivers != theirs.receivers {
                differences.push("a secret of a receiver differs".to_owned());
            }
        }
        _ => {}
    }
    verdict
}

fn read<T: DeserializeOwned>(value: &Value) -> Result<T, String> {
    parse(&format!("{value:#}")).map(Option::unwrap).map_err(|error| error.message)
}

fn compare_jobs(ours: &Job, theirs: ScrapeConfig, differences: &mut Vec<String>) {
    let printed = [&*ours.config, &theirs].map(|job| serde_json::to_value(job).unwrap());
    diff(theirs.job_name.split('/').next().unwrap(), &printed[0], &printed[1], differences);
    if printed[0] == printed[1] && *ours.config != theirs {
        differences.push("a secret of a job differs".to_owned());
    }
}

/// Relabels the job's static targets, and the recorded ones of its Kubernetes roles.
fn final_labels(job: &Job, by_role: &Value) -> Value {
    let discovery = &job.config.discovery;
    let found = discovery.kubernetes_sd_configs.iter().flat_map(|sd| items(&by_role[sd.role.unwrap().as_str()]));
    let found = found.map(|labels| {
        let labels = Labels::deserialize(labels).unwrap();
        TargetGroup { targets: vec![labels["__address__"].clone()], labels, ..TargetGroup::default() }
    });
    let kept = discovery.static_configs.iter().cloned().chain(found).flat_map(|group| targets(job, &group));
    kept.map(|target| target.labels.to_string()).collect()
}

/// Prints a group without the spelling of its expressions.
fn canonical(mut group: Group) -> String {
    group.query_offset_ms.get_or_insert(0);
    for rule in &mut group.rules {
        match rule {
            Rule::Recording(rule) => rule.source.clear(),
            Rule::Alerting(rule) => rule.source.clear(),
        }
    }
    format!("{group:?}")
}

fn diff(path: &str, ours: &Value, theirs: &Value, differences: &mut Vec<String>) {
    match (ours, theirs) {
        (Value::Object(one), Value::Object(other)) => {
            for key in one.keys().chain(other.keys().filter(|key| !one.contains_key(*key))) {
                diff(&format!("{path}.{key}"), &ours[key], &theirs[key], differences);
            }
        }
        (Value::Array(one), Value::Array(other)) if one.len() == other.len() => {
            one.iter().zip(other).for_each(|(ours, theirs)| diff(path, ours, theirs, differences));
        }
        _ if ours != theirs => differences.push(format!("{path} is {ours}, but in the operator {theirs}")),
        _ => {}
    }
}
