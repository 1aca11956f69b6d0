//! Completes the keys of a job with its scrape class, and with the steps that its object cannot override.

use pharos_ingest::scrape::target::{BUDGET_LABEL, SCRAPE_INTERVAL_LABEL, TENANT_LABEL, UNIX_SOCKET_LABEL};
use pharos_model::tenant::ANONYMOUS;
use serde_json::{Value, json};

use super::job::Filter;
use super::steps::set;
use super::tables::CLASS;
use crate::fields::{Keys, Translator, items, take_list, text};
use crate::policy::Policy;
use crate::rejection::Rejection;

/// Matches a duration that has a second or a larger unit.
const SECOND_OR_LONGER: &str = ".*[1-9][0-9]*[smhdwy]([0-9].*)?";

/// A job that is not validated yet.
#[derive(Debug)]
pub(crate) struct Draft {
    /// The path of the field that it was made from.
    pub(super) path: String,
    pub(crate) keys: Keys,
    pub(super) filter: Filter,
    /// The first Secret or ConfigMap for which it has a placeholder instead of the value.
    pub(crate) missing: Option<Rejection>,
}

impl Draft {
    pub(super) fn new(path: String, name: String, converted: Keys) -> Self {
        let mut keys = Keys::from_iter([("job_name".to_owned(), name.into())]);
        keys.extend(converted);
        Self { path, keys, filter: Filter::default(), missing: None }
    }

    /// Puts `steps` and those of the class before the object's own relabelling, and the enforced steps after it.
    pub(super) fn finish(
        mut self,
        translator: &mut Translator<'_>,
        class: &Value,
        steps: Vec<Value>,
    ) -> Result<Self, Rejection> {
        let mut defaults = self.defaults_of(translator, class)?;
        let enforced =
            translator.policy.enforced_label(&translator.id).map(|label| set(label, &translator.id.namespace));

        let lists = [("relabel_configs", steps, confinement(translator)), ("metric_relabel_configs", vec![], vec![])];
        for (key, mut list, last) in lists {
            list.extend(take_list(&mut defaults, key).into_iter().chain(take_list(&mut self.keys, key)));
            list.extend(enforced.clone().into_iter().chain(last));
            self.keys.extend((!list.is_empty()).then(|| (key.to_owned(), list.into())));
        }

        for (key, value) in defaults {
            self.keys.entry(key).or_insert(value);
        }
        self.missing = translator.missing.take();

        // Each static target gets a copy of the labels of its group.
        let groups = self.keys.get("static_configs").into_iter().flat_map(items);
        let copied: usize =
            groups.map(|group| items(&group["targets"]).count() * group["labels"].to_string().len()).sum();
        translator.charge(self.text().len() + copied)?;
        Ok(self)
    }

    /// Returns the settings of the class that apply to this job.
    fn defaults_of(&mut self, translator: &mut Translator<'_>, class: &Value) -> Result<Keys, Rejection> {
        let mut class = class.as_object().cloned().unwrap_or_default();
        let credentials = ["authorization", "basic_auth", "oauth2", "bearer_token", "bearer_token_file"];
        if credentials.iter().any(|key| self.keys.contains_key(*key)) {
            class.remove("authorization");
        }

        // An object chooses its targets, so it could have the token sent to its author.
        if !translator.is_trusted && class.remove("authorization").is_some() {
            translator.ignored.insert("the authorization of its scrape class".to_owned());
        }

        if let Some(own) = self.keys.get_mut("tls_config").and_then(Value::as_object_mut) {
            let common = class.remove("tlsConfig").unwrap_or_default();
            for key in ["ca", "cert", "key"] {
                if let Some(file) = text(&common[format!("{key}File")]).filter(|_| !own.contains_key(key)) {
                    own.entry(format!("{key}_file")).or_insert(file.into());
                }
            }
        }

        translator.convert_adopted("the scrape class", &class.into(), CLASS)
    }

    pub(super) fn text(&self) -> String {
        serde_json::to_string_pretty(&self.keys).expect("JSON values can be printed")
    }
}

/// Returns the scrape class that the object names, or else the default one, or else null.
pub(super) fn class<'a>(policy: &'a Policy, spec: &Value) -> Result<&'a Value, Rejection> {
    static NONE: Value = Value::Null;
    let mut classes = items(policy.adopted_field("scrapeClasses"));
    let Some(name) = text(&spec["scrapeClass"]) else {
        return Ok(classes.find(|class| class["default"] == true).unwrap_or(&NONE));
    };
    classes.find(|class| class["name"] == name).ok_or_else(|| {
        let reason = format!("no adopted Prometheus object defines the scrape class {name:?}");
        Rejection::at("spec.scrapeClass", reason)
    })
}

/// Returns the last steps of a job. Relabelling and discovery can set any label, so only these make it safe.
fn confinement(translator: &Translator<'_>) -> Vec<Value> {
    let mut steps = Vec::new();
    if !translator.is_trusted {
        steps.push(json!({"action": "labeldrop", "regex": format!("{TENANT_LABEL}|{UNIX_SOCKET_LABEL}")}));
        steps.push(json!({"action": "keep", "source_labels": [SCRAPE_INTERVAL_LABEL], "regex": SECOND_OR_LONGER}));
    }
    if translator.tenant.as_str() != ANONYMOUS {
        steps.push(set(TENANT_LABEL, translator.tenant.as_str()));
    }
    if !translator.is_trusted {
        steps.push(set(BUDGET_LABEL, &translator.id.namespace));
    }
    steps
}
