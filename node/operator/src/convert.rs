//! Converts objects to files that a `prometheus.yml` can reference, for `pharos convert`. All namespaces are trusted.
//!
//! Invariant: an object is either converted completely or skipped with a reason.

mod documents;
mod objects;
mod server;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use pharos_config::PromDuration;
use pharos_config::load::print;
use pharos_model::{TenantId, duration};
use pharos_promql::ParserOptions;
use pharos_rules::check::{UnknownKeys, read_groups};
use serde_json::{Value, json};
use twox_hash::XxHash64;

use crate::fields::{Keys, Translator, items};
use crate::kind::{Kind, ObjectId};
use crate::policy::{ALL_NAMESPACES, Policy};
use crate::rejection::Rejection;
use crate::sources::Reference;
use crate::{rules, scrape};
pub use objects::{InputOptions, Objects};

const FILE_NAME_BYTES_MAX: usize = 255;

#[derive(Debug, Default)]
pub struct Converted {
    /// A configuration that contains only `scrape_configs`, for use in `scrape_config_files`.
    pub scrape_configs: String,
    /// The contents of the rule files, by file name.
    pub rule_files: BTreeMap<String, String>,
    /// The objects that were skipped, each with the reason.
    pub problems: Vec<String>,
    /// The fields and kinds that have no effect on the files.
    pub warnings: Vec<String>,
    /// The Secrets and ConfigMaps that the objects refer to.
    pub references: BTreeSet<Reference>,
}

/// Converts all objects. Invalid ones are skipped, because one of them would prevent a server from loading any.
pub fn convert(objects: &Objects, parser: ParserOptions) -> Converted {
    let trusted_namespaces = [ALL_NAMESPACES.to_owned()].into();
    let mut policy = Policy { trusted_namespaces, kubelet_service: None, parser, ..Policy::default() };
    let mut converted = Converted { problems: objects.problems.clone(), ..Converted::default() };
    match server::adopt(objects, &mut policy) {
        Ok(warnings) => converted.warnings = warnings,
        Err(problem) => converted.problems.push(problem),
    }

    if !objects.other_kinds.is_empty() {
        let kinds = Vec::from_iter(objects.other_kinds.iter().map(String::as_str)).join(", ");
        converted.warnings.push(format!("objects of these kinds are not converted: {kinds}"));
    }

    let mut jobs = Vec::new();
    let mut seen = BTreeSet::new();
    for (id, object) in objects.sorted() {
        let mut translator = Translator::new(&policy, id, TenantId::anonymous(), Some(&objects.sources));
        translator.is_strict = false;

        let outcome = match translator.id.kind {
            _ if object["spec"].is_null() => Err(Rejection::at("spec", "it is missing")),
            Kind::PrometheusRule => rule_file(&mut translator, &object["spec"]).map(|text| {
                let name = unused_file_name(object, &converted.rule_files);
                converted.rule_files.insert(name, text);
            }),
            Kind::AlertmanagerConfig => {
                Err(Rejection::Invalid("only a server reads it, because alertmanager.yml cannot include files".into()))
            }
            _ if !seen.insert(translator.id.clone()) => {
                Err(Rejection::Invalid("the input has another object of this name, so their jobs would collide".into()))
            }
            _ => checked_jobs(&mut translator, &object["spec"]).and_then(|checked| {
                if let Some(source) = translator.references.iter().find(|source| objects.ambiguous.contains(*source)) {
                    return Err(Rejection::Invalid(format!("the input has {source} twice, with different data")));
                }
                jobs.extend(checked);
                Ok(())
            }),
        };

        let ignored = translator.ignored.iter().filter(|_| outcome.is_ok());
        converted.warnings.extend(ignored.map(|path| format!("{}: {path} is ignored", translator.id)));
        converted.problems.extend(outcome.err().map(|problem| format!("{}: {problem}", translator.id)));
        converted.references.extend(translator.references);
    }

    converted.scrape_configs = print(&json!({"scrape_configs": jobs})).unwrap_or_default();
    converted
}

fn checked_jobs(translator: &mut Translator<'_>, spec: &Value) -> Result<Vec<Keys>, Rejection> {
    let check = |mut draft: scrape::Draft, translator: &Translator<'_>| {
        let is_adopted = translator.policy.adopted.is_some();
        let discoveries = draft.keys.get("kubernetes_sd_configs").into_iter().flat_map(items);
        let has_empty_name =
            discoveries.flat_map(|it| items(&it["namespaces"]["names"])).any(|name| name.as_str() == Some(""));
        if has_empty_name && translator.id.namespace.is_empty() {
            let reason = "it is missing, so targets would be discovered in all namespaces: pass --default-namespace";
            return Err(Rejection::at("metadata.namespace", reason));
        }

        // The server's interval is not known here, and may be shorter than the timeout.
        let timeout = draft.keys.get("scrape_timeout").and_then(|text| duration::parse_ms(text.as_str()?).ok());
        if let Some(interval) = timeout.filter(|_| !is_adopted).map(PromDuration).map(scrape::interval_for) {
            draft.keys.entry("scrape_interval").or_insert_with(|| interval.to_string().into());
        }

        if let Some(missing) = draft.missing {
            return Err(missing);
        }
        let loaded = scrape::load(translator, &draft)?;
        if is_adopted {
            server::inherit(&mut draft.keys, &loaded);
        }
        Ok(draft.keys)
    };

    scrape::drafts(translator, spec)?.into_iter().map(|draft| check(draft, translator)).collect()
}

fn rule_file(translator: &mut Translator<'_>, spec: &Value) -> Result<String, Rejection> {
    let text = print(&rules::file(translator, spec)?).map_err(|error| Rejection::at("spec", error))?;
    // No API server has checked a file for misspelled fields.
    if let Some(path) =
        translator.ignored.iter().find(|path| spec["groups"].is_null() || path.starts_with("spec.groups["))
    {
        return Err(Rejection::at(path, "there is no such field"));
    }
    let checked = read_groups(&text, UnknownKeys::Rejected, &translator.policy.parser);
    checked.map(|_| text).map_err(|errors| Rejection::of_parser("spec.groups", &errors.join("\n")))
}

/// Objects from files have no UID and often no namespace, so the names of their rule files can be equal.
fn unused_file_name(object: &Value, files: &BTreeMap<String, String>) -> String {
    let metadata = &object["metadata"];
    let numbered = (2..=files.len() + 2).map(|number| {
        json!({"metadata": {"namespace": metadata["namespace"], "name": metadata["name"], "uid": number.to_string()}})
    });
    let names = [rule_file_name(object)].into_iter().chain(numbered.map(|object| rule_file_name(&object)));
    names
        .map(|name| name.replace('/', "_"))
        .find(|name| !files.contains_key(name))
        .expect("there are more names than files")
}

/// Returns the name of the file for a `PrometheusRule`. The name of an object can be longer than that of a file.
fn rule_file_name(object: &Value) -> String {
    let ObjectId { namespace, name, .. } = ObjectId::of(Kind::PrometheusRule, object);
    let stem = format!("{namespace}-{name}-{}", object["metadata"]["uid"].as_str().unwrap_or_default());
    let name = format!("{stem}.yaml");
    if name.len() <= FILE_NAME_BYTES_MAX {
        return name;
    }
    let suffix = format!("-{:016x}.yaml", XxHash64::oneshot(0, stem.as_bytes()));
    format!("{}{suffix}", &stem[..stem.floor_char_boundary(FILE_NAME_BYTES_MAX - suffix.len())])
}
