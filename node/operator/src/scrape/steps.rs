//! Builds relabelling steps, and the Kubernetes discovery that they select from.

use pharos_model::tenant::ANONYMOUS;
use serde_json::{Value, json};

use crate::fields::{Translator, items};
use crate::kind::Kind;
use crate::rejection::Rejection;
use crate::selector::{Operator, Requirement, Selector};

/// Returns whether the object belongs to a tenant that may discover only the object's namespace.
pub(super) fn is_confined(translator: &Translator<'_>) -> bool {
    !translator.is_trusted && translator.tenant.as_str() != ANONYMOUS
}

/// Returns the discovery of `role` in the namespaces that the `namespaceSelector` of `owner` names.
pub(super) fn discovery(translator: &mut Translator<'_>, path: &str, role: &str, owner: &Value) -> Value {
    let wanted = &owner["namespaceSelector"];
    let own = Value::from(translator.id.namespace.as_str());
    let names: Vec<&Value> = items(&wanted["matchNames"]).collect();
    let wants_others = wanted["any"] == true || names.iter().any(|name| **name != own);
    let is_ignored = is_confined(translator) || translator.policy.adopted_field("ignoreNamespaceSelectors") == true;
    if wants_others && is_ignored {
        translator.ignored.insert(format!("{path}.namespaceSelector"));
    }
    match (wants_others && !is_ignored, wanted["any"] == true) {
        (true, true) => json!({"role": role}),
        (true, false) => json!({"role": role, "namespaces": {"names": names}}),
        (false, _) => json!({"role": role, "namespaces": {"names": [own]}}),
    }
}

/// Reads the `selector` of `owner`. The operator does not check that of a `Probe`, whose values can thus be patterns.
pub(super) fn selector(translator: &Translator<'_>, path: &str, owner: &Value) -> Result<Selector, Rejection> {
    let read = Selector::read(&owner["selector"]);
    let is_checked = translator.is_strict && translator.id.kind != Kind::Probe;
    let checked = if is_checked { read.and_then(Selector::checked) } else { read };
    checked.map_err(|error| Rejection::at(&format!("{path}.selector"), error))
}

/// Returns the steps that keep the targets that match `selector`. `of` is `service`, `pod` or `ingress`.
pub(super) fn selecting(of: &str, selector: &Selector) -> Vec<Value> {
    let step = |Requirement { key, operator, values }: &Requirement| {
        let [value, present] = ["label", "labelpresent"].map(|part| meta_label(of, part, key));
        let action = if matches!(operator, Operator::NotIn | Operator::DoesNotExist) { "drop" } else { "keep" };
        match operator {
            Operator::Exists | Operator::DoesNotExist => {
                json!({"action": action, "source_labels": [present], "regex": "true"})
            }
            _ => {
                json!({"action": action, "source_labels": [value, present], "regex": format!("({});true", values.join("|"))})
            }
        }
    };
    selector.0.iter().map(step).collect()
}

/// Returns the step that saves the name of the job, with which every job begins.
pub(super) fn first() -> Value {
    rename("job", "__tmp_prometheus_job_name")
}

pub(super) fn rename(from: &str, to: &str) -> Value {
    json!({"source_labels": [from], "target_label": to})
}

pub(super) fn set(label: &str, value: &str) -> Value {
    json!({"target_label": label, "replacement": value})
}

/// Returns the step that copies a label of a service or pod to the target, if the label is present.
pub(super) fn copy_label(of: &str, label: &str, to: &str) -> Value {
    let from = meta_label(of, "label", label);
    json!({"source_labels": [from], "target_label": sanitized(to), "regex": "(.+)", "replacement": "${1}"})
}

pub(super) fn meta_label(of: &str, part: &str, name: &str) -> String {
    format!("__meta_kubernetes_{of}_{part}_{}", sanitized(name))
}

fn sanitized(name: &str) -> String {
    name.replace(|c: char| !c.is_ascii_alphanumeric(), "_")
}
