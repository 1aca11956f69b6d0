//! What a read may see: one or more tenants, each optionally restricted by label matchers.
//!
//! A scope turns what a caller asks for into requests to storage, and stored labels into those that the caller sees.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::labels::{LabelSet, iter_canonical, push_label};
use crate::matcher::Matcher;
use crate::tenant::TenantId;
use crate::time::{TimeRange, TimestampMs};

/// The label that names the tenant of a series in a cross-tenant read.
pub const TENANT_LABEL: &str = "__tenant_id__";
/// Maximum number of tenants in one read.
pub const TENANTS_MAX: usize = 100;
/// The prefix that moves a stored label out of the way of [`TENANT_LABEL`].
const ORIGINAL: &str = "original_";

/// The series of one tenant that satisfy all of `matchers`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TenantScope {
    pub tenant: TenantId,
    pub matchers: Vec<Matcher>,
}

/// Bounds on what one query fetches from storage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadLimits {
    pub series_max: Option<u64>,
    pub chunk_bytes_max: Option<u64>,
}

/// The series that a read may see, and its limits. It is cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadScope {
    /// Sorted, distinct and not empty.
    tenants: Arc<[TenantScope]>,
    pub limits: ReadLimits,
    /// For the tenants that have a lookback limit, the time before which their samples are not read.
    pub oldest_ms: BTreeMap<TenantId, TimestampMs>,
}

impl From<TenantId> for TenantScope {
    fn from(tenant: TenantId) -> Self {
        Self { tenant, matchers: Vec::new() }
    }
}

impl ReadScope {
    /// Returns the scope of all series of a tenant.
    pub fn of(tenant: TenantId) -> Self {
        Self::unlimited(Arc::new([TenantScope::from(tenant)]))
    }

    fn unlimited(tenants: Arc<[TenantScope]>) -> Self {
        Self { tenants, limits: ReadLimits::default(), oldest_ms: BTreeMap::new() }
    }

    /// Returns `None` unless there are 1 to [`TENANTS_MAX`] tenants, sorted and distinct.
    pub fn new(tenants: Vec<TenantScope>) -> Option<Self> {
        let is_valid = (1..=TENANTS_MAX).contains(&tenants.len()) && tenants.is_sorted_by(|a, b| a.tenant < b.tenant);
        is_valid.then(|| Self::unlimited(tenants.into()))
    }

    pub fn tenants(&self) -> &[TenantScope] {
        &self.tenants
    }

    /// Returns the tenant in whose queue the read waits.
    pub fn first(&self) -> &TenantId {
        &self.tenants[0].tenant
    }

    pub fn is_cross_tenant(&self) -> bool {
        self.tenants.len() > 1
    }

    /// Returns whether the scope is one tenant, without matchers and limits.
    pub fn is_whole_tenant(&self) -> bool {
        let is_unlimited = self.limits == ReadLimits::default() && self.oldest_ms.is_empty();
        !self.is_cross_tenant() && self.tenants[0].matchers.is_empty() && is_unlimited
    }

    /// Returns the tenants that a selector reads, each with the matchers to send to storage.
    pub fn requests<'a>(&'a self, requested: &'a [Matcher]) -> impl Iterator<Item = (&'a TenantId, Vec<Matcher>)> + 'a {
        self.tenants.iter().filter_map(move |part| Some((&part.tenant, self.matchers(part, requested)?)))
    }

    /// Returns the matchers to send to one tenant's storage, or `None` if the selector excludes that tenant.
    pub fn matchers(&self, part: &TenantScope, requested: &[Matcher]) -> Option<Vec<Matcher>> {
        let mut stored = Vec::with_capacity(requested.len() + part.matchers.len());
        for matcher in requested {
            match self.stored_name(&matcher.name) {
                Some(name) => {
                    let mut renamed = matcher.clone();
                    name.clone_into(&mut renamed.name);
                    stored.push(renamed);
                }
                None if matcher.matches(part.tenant.as_str()) => {}
                None => return None,
            }
        }
        stored.extend_from_slice(&part.matchers);
        Some(stored)
    }

    /// Returns [`Self::matchers`], without a copy if the scope leaves them as they are.
    pub fn borrowed_matchers<'a>(&self, part: &TenantScope, requested: &'a [Matcher]) -> Option<Cow<'a, [Matcher]>> {
        let is_unchanged = !self.is_cross_tenant() && part.matchers.is_empty();
        if is_unchanged { Some(requested.into()) } else { self.matchers(part, requested).map(Cow::Owned) }
    }

    /// Returns the part of a time range that may be read of a tenant, or `None` if all of it is too old.
    pub fn range(&self, tenant: &TenantId, requested: TimeRange) -> Option<TimeRange> {
        let oldest_ms = self.oldest_ms.get(tenant).copied().unwrap_or(TimestampMs::MIN);
        (requested.end_ms >= oldest_ms).then(|| TimeRange::new(requested.start_ms.max(oldest_ms), requested.end_ms))
    }

    /// Returns a warning for each tenant of which one of the selectors asks for samples that are too old to be read. Each
    /// selector comes with its oldest time.
    pub fn lookback_warnings<'a>(
        &self,
        selectors: impl IntoIterator<Item = (&'a [Matcher], TimestampMs)>,
    ) -> Vec<String> {
        let selectors: Vec<_> = selectors.into_iter().collect();
        let is_cut = |part: &&TenantScope| {
            let Some(oldest_ms) = self.oldest_ms.get(&part.tenant) else { return false };
            selectors.iter().any(|(matchers, start_ms)| start_ms < oldest_ms && self.matchers(part, matchers).is_some())
        };
        let warning = |part: &TenantScope| {
            format!(
                "the result leaves out the samples of tenant {} that are older than its max_query_lookback",
                part.tenant
            )
        };
        self.tenants.iter().filter(is_cut).map(warning).collect()
    }

    /// Returns the labels that the caller sees on a series of `tenant`.
    pub fn labels(&self, tenant: &TenantId, stored: LabelSet) -> LabelSet {
        if self.is_cross_tenant() { with_tenant(stored.as_bytes(), tenant) } else { stored }
    }

    /// Returns the name under which the caller sees a stored label.
    pub fn shown_name<'a>(&self, stored: &'a str) -> Cow<'a, str> {
        if self.is_cross_tenant() { renamed(stored) } else { Cow::Borrowed(stored) }
    }

    /// Reverses [`Self::shown_name`]. Returns `None` for the label that this scope adds.
    pub fn stored_name<'a>(&self, shown: &'a str) -> Option<&'a str> {
        if self.is_cross_tenant() && is_reserved(shown) { shown.strip_prefix(ORIGINAL) } else { Some(shown) }
    }
}

/// Formats the tenants as in `X-Scope-OrgID`.
impl fmt::Display for ReadScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = self.tenants.iter().map(|part| part.tenant.as_str()).collect();
        f.write_str(&names.join("|"))
    }
}

/// Parses the tenants of a read, and returns them sorted and distinct.
pub fn parse_tenants<'a>(names: impl IntoIterator<Item = &'a str>) -> Result<Vec<TenantId>, String> {
    let tenants: Result<Vec<_>, _> = names.into_iter().take(TENANTS_MAX + 1).map(TenantId::new).collect();
    let mut tenants = tenants.map_err(|error| error.to_string())?;
    if tenants.len() > TENANTS_MAX {
        return Err(format!("at most {TENANTS_MAX} tenants can be read together"));
    }
    tenants.sort_unstable();
    tenants.dedup();
    Ok(tenants)
}

/// Adds [`TENANT_LABEL`] to canonical label bytes.
pub fn with_tenant(stored: &[u8], tenant: &TenantId) -> LabelSet {
    let mut labels: Vec<_> = iter_canonical(stored).map(|label| (renamed(label.name), label.value)).collect();
    labels.push((Cow::Borrowed(TENANT_LABEL), tenant.as_str()));
    labels.sort_unstable();
    let mut bytes = Vec::with_capacity(stored.len() + TENANT_LABEL.len() + tenant.as_str().len() + 2);
    labels.iter().for_each(|(name, value)| push_label(&mut bytes, name, value));
    LabelSet::from_canonical_trusted(&bytes)
}

fn renamed(stored: &str) -> Cow<'_, str> {
    if is_reserved(stored) { Cow::Owned(format!("{ORIGINAL}{stored}")) } else { Cow::Borrowed(stored) }
}

/// A name that already has the prefix gets another one, so that two series never end up with the same labels.
fn is_reserved(name: &str) -> bool {
    name.trim_start_matches(ORIGINAL) == TENANT_LABEL
}

/// A limit of `limits.yml` on what one query fetches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchLimit {
    Series,
    ChunkBytes,
}

impl FetchLimit {
    pub const fn key(self) -> &'static str {
        match self {
            Self::Series => "max_fetched_series_per_query",
            Self::ChunkBytes => "max_fetched_chunk_bytes_per_query",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::matcher::{MatchOp, all_match};

    fn scope(header: &str) -> ReadScope {
        ReadScope::new(parse_tenants(header.split('|')).unwrap().into_iter().map(Into::into).collect()).unwrap()
    }

    #[test]
    fn a_matcher_selects_the_same_series_in_storage_and_in_the_result() {
        let names = [TENANT_LABEL, "original___tenant_id__", "original_original___tenant_id__", "original_job"];
        let stored = LabelSet::from_pairs([(names[0], "b"), (names[1], "c"), (names[3], "a")]);
        for scope in [scope("a"), scope("a|b")] {
            let shown = scope.labels(scope.first(), stored.clone());
            assert_eq!(shown.len(), stored.len() + usize::from(scope.is_cross_tenant()));
            for (name, value) in names.into_iter().flat_map(|name| ["", "a", "b", "c"].map(|value| (name, value))) {
                for op in [MatchOp::Equal, MatchOp::NotRegex] {
                    let requested = [Matcher::new(op, name, value).unwrap()];
                    let sent = scope.matchers(&scope.tenants()[0], &requested);
                    let is_selected = sent.is_some_and(|sent| all_match(&sent, &stored));
                    assert_eq!(is_selected, all_match(&requested, &shown), "{} in {scope}", requested[0]);
                }
            }
        }
    }

    #[test]
    fn a_lookback_limit_cuts_only_its_own_tenant_and_is_reported_only_if_that_is_read() {
        let mut scope = scope("a|b");
        let [a, b] = [0, 1].map(|at| scope.tenants()[at].tenant.clone());
        scope.oldest_ms.insert(b.clone(), 10);
        let range = TimeRange::new(0, 20);
        assert_eq!([scope.range(&a, range), scope.range(&b, range)], [Some(range), Some(TimeRange::new(10, 20))]);
        let warnings =
            |tenant, start_ms| scope.lookback_warnings([(&[Matcher::equal(TENANT_LABEL, tenant)][..], start_ms)]).len();
        assert_eq!([warnings("a", 9), warnings("b", 9), warnings("b", 10)], [0, 1, 0]);
    }

    #[test]
    fn a_list_of_tenants_is_normalized_and_bounded() {
        assert_eq!(scope("b|a|b").to_string(), "a|b");
        assert!(scope("a|a").is_whole_tenant());
        assert!(parse_tenants(["a", ""]).is_err());
        let names: Vec<String> = (0..=TENANTS_MAX).map(|number| format!("t{number}")).collect();
        assert!(parse_tenants(names[1..].iter().map(String::as_str)).is_ok());
        assert!(parse_tenants(names.iter().map(String::as_str)).is_err());
    }
}
