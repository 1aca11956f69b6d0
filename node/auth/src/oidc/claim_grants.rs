//! The rules of `claim_grants`, each of which turns values of claims into grants.
//!
//! Invariant: a rule's roles apply only in the tenants of that rule, whatever other rules a token matches.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::tenant::ANONYMOUS;
use pharos_model::{Matcher, TenantId};
use serde::Deserialize;
use serde_json::Value;

use super::claim_values::{note_on_unused, values_or_keys};
use super::matcher_union::union;
use crate::grant_entry::GrantEntry;
use crate::granted_tenants::GrantedTenants;
use crate::identity::{Grant, Identity, Role, reads_all_of};

/// Captures a tenant ID in the value of a claim, and stands for that tenant in a grant.
const PLACEHOLDER: &str = "{tenant}";

/// An entry of `claim_grants`.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RuleEntry {
    claims: BTreeMap<String, String>,
    grants: Vec<GrantEntry>,
}

#[derive(Debug)]
pub(super) struct ClaimGrants {
    rules: Vec<Rule>,
    /// The claims that the rules read.
    names: BTreeSet<String>,
}

#[derive(Debug)]
struct Rule {
    /// The claims that a token must have, each with a value.
    required: Vec<(String, String)>,
    capture: Option<Capture>,
    grants: Vec<RuleGrant>,
}

/// A claim whose value has a tenant ID between two texts.
#[derive(Debug)]
struct Capture {
    claim: String,
    prefix: String,
    suffix: String,
}

#[derive(Debug)]
struct RuleGrant {
    grant: Grant,
    /// Whether the captured tenants replace that of `grant`.
    is_captured: bool,
    matchers: Option<Vec<Matcher>>,
}

/// What the claims of one token grant.
#[derive(Debug, Default)]
pub(super) struct Granted<'a> {
    pub whole: BTreeSet<Grant>,
    /// The selectors of read grants, by tenant.
    restricted: BTreeMap<GrantedTenants, Vec<&'a [Matcher]>>,
    pub notes: Vec<String>,
}

impl ClaimGrants {
    pub(super) fn new(entries: Vec<RuleEntry>) -> Result<Self, String> {
        let names = entries.iter().flat_map(|entry| entry.claims.keys().cloned()).collect();
        let rule =
            |(number, entry)| Rule::new(entry).map_err(|reason| format!("claim_grants entry {number}: {reason}"));
        Ok(Self { rules: (1_usize..).zip(entries).map(rule).collect::<Result<_, _>>()?, names })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// Returns the grants whose tenants do not depend on the token.
    pub(super) fn fixed_grants(&self) -> impl Iterator<Item = (Role, &GrantedTenants)> {
        let fixed = self.rules.iter().flat_map(|rule| &rule.grants).filter(|it| !it.is_captured);
        fixed.map(|it| (it.grant.role, &it.grant.tenants))
    }

    pub(super) fn grant(&self, claims: &Value) -> Granted<'_> {
        // Some providers let users enter any address.
        let is_unverified = claims["email_verified"] == false || claims["email_verified"] == "false";
        let trusted = self.names.iter().filter(|name| !(is_unverified && *name == "email"));
        let held: BTreeSet<(&str, &str)> = trusted
            .flat_map(|name| values_or_keys(claims, name).into_iter().map(move |value| (name.as_str(), value)))
            .collect();

        let mut granted = Granted::default();
        let mut used = BTreeSet::new();
        for rule in &self.rules {
            let required = || rule.required.iter().map(|(name, value)| (name.as_str(), value.as_str()));
            if !required().all(|pair| held.contains(&pair)) {
                continue;
            }

            let captured =
                rule.capture.iter().flat_map(|it| held.iter().filter_map(move |pair| Some((*pair, it.tenant(*pair)?))));
            let (pairs, tenants): (Vec<_>, Vec<_>) = captured.unzip();
            if rule.capture.is_none() || !tenants.is_empty() {
                used.extend(required().chain(pairs));
                rule.grants.iter().for_each(|grant| granted.add(grant, &tenants));
            }
        }

        for name in &self.names {
            granted.notes.extend(note_on_unused(claims, name, "grant", |value| used.contains(&(name.as_str(), value))));
        }
        if is_unverified && self.names.contains("email") {
            granted.notes.push("the claim email is ignored, because email_verified is false".to_owned());
        }
        granted
    }
}

impl Rule {
    fn new(RuleEntry { claims, grants: entries }: RuleEntry) -> Result<Self, String> {
        if claims.is_empty() || claims.values().any(String::is_empty) || entries.is_empty() {
            return Err("it needs claims, each with a value, and grants".to_owned());
        }

        let placeholders: usize = claims.values().map(|value| value.matches(PLACEHOLDER).count()).sum();
        let (patterns, required): (Vec<_>, Vec<_>) =
            claims.into_iter().partition(|(_, value)| value.contains(PLACEHOLDER));
        let capture = patterns.into_iter().find_map(|(claim, pattern)| {
            let (prefix, suffix) = pattern.split_once(PLACEHOLDER)?;
            Some(Capture { claim, prefix: prefix.to_owned(), suffix: suffix.to_owned() })
        });

        let mut grants = Vec::new();
        for mut entry in entries {
            let matchers = entry.parse_matchers()?;
            // The selectors of a token are combined by tenant, which overlapping patterns would make ambiguous.
            if matchers.is_some() && !entry.tenant_patterns.is_empty() {
                return Err("a grant with matchers cannot have tenant_patterns here: name its tenants".to_owned());
            }

            let has_placeholder = entry.tenants.iter().any(|name| name == PLACEHOLDER);
            let mut add = |entry: &GrantEntry, is_captured| {
                let with_matchers = |grant| RuleGrant { grant, is_captured, matchers: matchers.clone() };
                entry.expand().map(|expanded| grants.extend(expanded.into_iter().map(with_matchers)))
            };

            if has_placeholder {
                // The roles are validated as those of any other tenant.
                let tenants = vec![ANONYMOUS.to_owned()];
                add(&GrantEntry { roles: entry.roles.clone(), tenants, ..GrantEntry::default() }, true)?;
                entry.tenants.retain(|name| name != PLACEHOLDER);
            }
            if !has_placeholder || entry.has_tenants() {
                add(&entry, false)?;
            }
        }

        if placeholders != usize::from(grants.iter().any(|grant| grant.is_captured)) {
            return Err(format!("if {PLACEHOLDER} is used, it must be in claims once, and in the tenants of a grant"));
        }
        Ok(Self { required, capture, grants })
    }
}

impl Capture {
    fn tenant(&self, (claim, value): (&str, &str)) -> Option<TenantId> {
        let id = value.strip_prefix(&self.prefix)?.strip_suffix(&self.suffix).filter(|_| claim == self.claim)?;
        TenantId::new(id).ok()
    }
}

impl<'a> Granted<'a> {
    fn add(&mut self, RuleGrant { grant, is_captured, matchers }: &'a RuleGrant, captured: &[TenantId]) {
        let captured = captured.iter().cloned().map(GrantedTenants::One);
        let all = if *is_captured { captured.collect() } else { vec![grant.tenants.clone()] };
        for tenants in all {
            match matchers {
                Some(matchers) => self.restricted.entry(tenants).or_default().push(matchers),
                None => self.whole.extend([Grant { role: grant.role, tenants }]),
            }
        }
    }

    /// Combines the selectors of each tenant. If that is impossible, no selector applies, because picking one would
    /// silently hide series that the user may read.
    pub(super) fn into_identity(self, name: String) -> Identity {
        let Self { whole, restricted: selectors, mut notes } = self;
        let of_all_tenants = selectors.get(&GrantedTenants::All).map(Vec::as_slice).unwrap_or_default();

        let mut restricted = BTreeMap::new();
        let mut has_conflict = false;
        for (tenant, own) in selectors.iter().filter(|(tenant, _)| !reads_all_of(&whole, tenant)) {
            if let Some(matchers) = union(&[own.as_slice(), of_all_tenants].concat()) {
                restricted.insert(tenant.clone(), matchers);
            } else {
                notes.push(format!("the claims give several matchers in the tenant {tenant} that cannot be combined"));
                has_conflict = true;
            }
        }

        if has_conflict {
            // The selector of all tenants would otherwise apply alone in the tenant with the conflict.
            restricted.remove(&GrantedTenants::All);
        }
        Identity { restricted, notes, ..Identity::new(name, whole) }
    }
}
