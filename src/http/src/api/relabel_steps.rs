//! `targets/relabel_steps` and `scrape_pools/config`: show how a job derives its targets, to help find out why a target
//! is missing.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_config::relabel::{self, RelabelConfig};
use pharos_config::{NameValidation, ScrapeConfig, load};
use pharos_model::LabelSet;
use pharos_model::labels::quote;
use pharos_node::App;
use serde_json::{Value, json};

use super::super::error::{ApiError, ErrorType};
use super::super::params::Params;
use super::success;
use super::targets::MaskedLabels;

pub(crate) async fn relabel_steps(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    let pool = required(&params, "scrapePool")?;
    let labels: BTreeMap<String, String> = serde_json::from_str(required(&params, "labels")?)
        .map_err(|error| ApiError::bad_data(format!("error parsing labels: {error}")))?;
    let job = job(&app, pool)?;
    Ok(success(&json!({"steps": steps(&job.relabel_configs, job.validation(), &labels)})))
}

/// Returns the job's configuration as Prometheus prints it, with defaults filled in.
pub(crate) async fn pool_config(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    let mut job = Arc::unwrap_or_clone(job(&app, required(&params, "scrapePool")?)?);
    pharos_config::credentials::mask_job(&mut job);
    let yaml = load::print(&job).map_err(|error| ApiError::new(ErrorType::Internal, error.to_string()))?;
    Ok(success(&json!({"yaml": yaml})))
}

fn required<'a>(params: &'a Params, name: &str) -> Result<&'a str, ApiError> {
    params.get(name).ok_or_else(|| ApiError::bad_data(format!("no {name} parameter provided")))
}

fn job(app: &App, pool: &str) -> Result<Arc<ScrapeConfig>, ApiError> {
    let found = app.scrape_jobs().into_iter().find(|job| job.job_name == pool);
    found.ok_or_else(|| {
        ApiError::bad_data(format!("error retrieving scrape config: scrape pool {} not found", quote(pool)))
    })
}

/// Returns the labels after each rule. The output is empty from the rule that drops the target onwards.
fn steps(rules: &[RelabelConfig], validation: NameValidation, labels: &BTreeMap<String, String>) -> Vec<Value> {
    let mut labels = LabelSet::from_pairs(labels).to_builder();
    let mut keep = true;
    let step = |rule| {
        keep = keep && relabel::process(&mut labels, std::slice::from_ref(rule), validation);
        let output = if keep { labels.build() } else { LabelSet::default() };
        json!({"rule": shown(rule), "output": MaskedLabels(&output), "keep": keep})
    };
    rules.iter().map(step).collect()
}

fn shown(rule: &RelabelConfig) -> Value {
    let mut rule = rule.clone();
    pharos_config::credentials::mask_rule(&mut rule);

    let mut shown = json!(rule);
    // Serialization omits a default pattern, so set it explicitly.
    shown["regex"] = rule.regex.as_str().into();
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_relabeling_rule_reports_its_output() {
        let rule = |action: &str, target: &str| -> RelabelConfig {
            let text = format!("{{source_labels: [a], regex: (x), action: {action}, target_label: {target}}}");
            load::parse(&text).unwrap().unwrap()
        };
        let rules = [rule("replace", "b"), rule("drop", "''"), rule("replace", "c")];
        let labels = BTreeMap::from([("a".to_owned(), "x".to_owned())]);
        let steps = steps(&rules, NameValidation::Utf8, &labels);
        let outcome = |step: &Value| (step["output"].clone(), step["keep"] == true);
        assert_eq!(outcome(&steps[0]), (json!({"a": "x", "b": "x"}), true));
        assert_eq!((outcome(&steps[1]), outcome(&steps[2])), ((json!({}), false), (json!({}), false)));
        assert_eq!(
            steps[0]["rule"],
            json!({
                "source_labels": ["a"], "separator": ";", "regex": "(x)", "target_label": "b", "replacement": "$1", "action": "replace"
            })
        );
    }
}
