//! Translates the kinds that become scrape jobs. Each kind makes drafts, which `draft` completes and `load` validates.

mod draft;
mod job;
mod kubelet;
mod load;
mod monitor;
mod probe;
mod scrape_config;
mod steps;
mod tables;

use std::collections::BTreeMap;

use pharos_config::ScrapeConfig;
use pharos_model::regex;
use serde_json::Value;

use crate::fields::Translator;
use crate::kind::Kind;
use crate::rejection::Rejection;
use crate::sources::Sources;
pub(crate) use draft::Draft;
pub use job::{Job, Survivors};
pub(crate) use load::{check_classes, interval_for, load};
pub(crate) use tables::{CLASS, GLOBAL, NAMES};

pub(crate) fn drafts(translator: &mut Translator<'_>, spec: &Value) -> Result<Vec<Draft>, Rejection> {
    match translator.id.kind {
        Kind::Probe => Ok(vec![probe::draft(translator, spec)?]),
        Kind::ScrapeConfig => Ok(vec![scrape_config::draft(translator, spec)?]),
        _ => monitor::drafts(translator, spec),
    }
}

/// Validates the object with placeholders, and then fills in the values of its Secrets.
pub(crate) fn jobs<'a>(
    translator: &mut Translator<'a>,
    spec: &Value,
    sources: &'a Sources,
    unavailable: &mut BTreeMap<String, Rejection>,
) -> Result<Vec<Job>, Rejection> {
    let blanks = drafts(translator, spec)?;
    let configs = blanks.iter().map(|draft| load(translator, draft)).collect::<Result<Vec<_>, _>>()?;

    let filled = drafts(&mut translator.with_sources(sources), spec);
    let jobs = blanks.into_iter().zip(configs).enumerate().map(|(at, (blank, checked))| {
        let config = match filled.as_ref().map(|drafts| &drafts[at]) {
            Err(problem) | Ok(Draft { missing: Some(problem), .. }) => Err(problem.clone()),
            Ok(draft) if draft.keys == blank.keys => return Job::new(checked, blank.filter),
            Ok(draft) => {
                // The same patterns were charged above, and the verdict must not depend on the Secrets.
                let loaded = regex::with_budget(usize::MAX, || load(translator, draft));
                loaded.ok().and_then(|(config, _)| config.ok()).ok_or_else(Rejection::unusable_secret)
            }
        };

        let config = config.unwrap_or_else(|problem| {
            unavailable.insert(checked.job_name.clone(), problem);
            ScrapeConfig { http: Default::default(), discovery: Default::default(), ..checked }
        });
        Job::new(config, blank.filter)
    });
    Ok(jobs.collect())
}
