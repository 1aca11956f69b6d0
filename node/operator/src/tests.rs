mod alerting;
mod generated;
mod policy;
mod scrape;

use std::sync::Arc;

use pharos_config::TargetGroup;
use pharos_config::load::parse;
use pharos_ingest::scrape::Target;
use pharos_ingest::scrape::target::{RelabelOutcome, targets_of};
use pharos_model::TenantId;
use serde_json::{Value, json};

use crate::*;

fn yaml(text: &str) -> Value {
    parse(text).unwrap_or_else(|error| panic!("{error}")).unwrap()
}

/// Returns the object `shop/web` with this `spec`.
fn object(spec: &str) -> Value {
    json!({"metadata": {"namespace": "shop", "name": "web"}, "spec": yaml(spec)})
}

fn trusting() -> Policy {
    Policy { trusted_namespaces: ["shop".to_owned()].into(), ..Policy::default() }
}

/// Returns the Secret `shop/login`.
fn login(data: &str) -> Sources {
    let reference = Reference { kind: SourceKind::Secret, namespace: "shop".into(), name: "login".into() };
    [(reference, json!({"stringData": yaml(data)}))].into()
}

fn translated(policy: &Policy, kind: Kind, spec: &str, sources: &Sources) -> Translation {
    translate(policy, kind, &object(spec), &policy.tenant("shop", &Labels::new()).unwrap(), sources)
}

fn jobs_of(translation: &Translation) -> &[Job] {
    match &translation.outcome {
        Ok(Output::Jobs(jobs)) => jobs,
        other => panic!("{other:?}"),
    }
}

fn job(policy: &Policy, kind: Kind, spec: &str) -> Job {
    jobs_of(&translated(policy, kind, spec, &Sources::new()))[0].clone()
}

#[track_caller]
fn check_rejected(policy: &Policy, kind: Kind, spec: &str, expected: &str) {
    let reason = translated(policy, kind, spec, &Sources::new()).outcome.expect_err(spec).to_string();
    assert!(reason.contains(expected), "{spec}: {reason}");
}

/// Returns a group with one target. `K_` abbreviates the prefix of Kubernetes labels.
fn group(address: &str, labels: &str) -> Arc<TargetGroup> {
    let labels = labels.replace("K_", "__meta_kubernetes_");
    let labels = labels.split(' ').filter_map(|pair| pair.split_once('='));
    let labels = labels.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    Arc::new(TargetGroup { targets: vec![address.to_owned()], labels, ..TargetGroup::default() })
}

fn targets(job: &Job, group: &TargetGroup) -> Vec<Target> {
    let kept = targets_of(group, &job.config).into_iter().filter_map(|outcome| match outcome {
        Ok(RelabelOutcome::Target(target)) => Some(*target),
        _ => None,
    });
    kept.collect()
}
