//! Applies the document [`DROP_DOCUMENT`], and tells readers when it affects them. Scrapers and receivers do the
//! dropping, with [`pharos_ingest::drop_rules`].

mod document;

use pharos_ingest::drop_rules::DropRules;
use pharos_model::selector::selector_text;
use pharos_model::{Matcher, ReadScope};
use pharos_query::Warning;
use pharos_replica::applied_version::AppliedVersion;
use pharos_watch::Latest;
use tracing::{error, info};

use crate::Node;
pub use document::DropDocument;

/// The name of the document that lists the series which are not stored.
pub const DROP_DOCUMENT: &str = "drop.yml";
/// Maximum number of selectors of one read that are compared with the rules. A read with more always gets a warning.
const COMPARED_SELECTORS_MAX: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct Dropping {
    rules: DropRules,
    seen: AppliedVersion,
}

impl Node {
    pub fn drop_rules(&self) -> &DropRules {
        &self.dropping.rules
    }

    /// Applies the newest version of `drop.yml`, unless it has already been tried. An invalid version changes nothing.
    pub fn follow_drop_rules(&self) {
        let documents = self.meta().documents().latest();
        let Some(current) = self.dropping.seen.take_new(&documents, DROP_DOCUMENT) else { return };
        let version = current.version;
        match DropDocument::read(&current.content) {
            Ok(DropDocument(tenants)) => {
                info!(version, tenants = tenants.len(), "using the cluster's document drop.yml");
                self.dropping.rules.replace(tenants);
            }
            Err(err) => error!(version, err, "the cluster's document drop.yml is invalid, the previous rules stay"),
        }
    }
}

/// Returns the warnings for a read that can match dropped series. They do not quote the rules, because the caller may
/// not be allowed to know the series of those.
pub(crate) fn warnings(rules: &DropRules, scope: &ReadScope, selectors: &[&[Matcher]]) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for part in scope.tenants() {
        let Some(drops) = rules.of(&part.tenant) else { continue };
        let mut may_be_affected = selectors.len() > COMPARED_SELECTORS_MAX;
        for requested in selectors.iter().take(COMPARED_SELECTORS_MAX) {
            let Some(stored) = scope.borrowed_matchers(part, requested) else { continue };
            if drops.covers(&stored) {
                warnings.push(Warning::all_dropped(&selector_text(requested), &part.tenant));
            } else {
                may_be_affected = may_be_affected || drops.may_affect(&stored);
            }
        }

        if may_be_affected {
            warnings.push(Warning::some_dropped(&part.tenant));
        }
    }

    warnings.sort();
    warnings.dedup();
    warnings
}

/// Returns the error for a rule if the selector matches only dropped series, in all tenants that it reads.
pub(crate) fn rule_error(rules: &DropRules, scope: &ReadScope, selector: &[Matcher]) -> Option<String> {
    let covered: Vec<bool> = scope
        .requests(selector)
        .map(|(tenant, stored)| rules.of(tenant).is_some_and(|drops| drops.covers(&stored)))
        .collect();
    (!covered.is_empty() && !covered.contains(&false))
        .then(|| format!("drop.yml drops all new samples of {}", selector_text(selector)))
}
