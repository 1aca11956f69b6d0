//! The reads that a node has seen but not yet stored. The set is bounded, and remembers when it had to leave one out.

use std::collections::BTreeMap;

use pharos_model::labels::METRIC_NAME;
use pharos_model::selector::{names_of, selector_text};
use pharos_model::{Matcher, TenantId, TimestampMs};
use pharos_query::engine::Reader;

/// Maximum size of the reads that wait on a node, and of those of one tenant. The latter are about 20,000 names.
const NODE_BYTES_MAX: usize = 32 << 20;
const TENANT_BYTES_MAX: usize = 2 << 20;
/// Maximum length of a name or selector.
const TEXT_BYTES_MAX: usize = 8 << 10;
const TENANTS_MAX: usize = 20_000;
/// The memory of a read besides its text.
const READ_BYTES: usize = 64;

/// What a read asks for. It says nothing of the result, so empty and cached results count too.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Target {
    Metric(String),
    /// A selector that does not list its metrics. The report looks them up.
    Selector(String),
}

#[derive(Debug, Default)]
pub(super) struct Pending {
    tenants: BTreeMap<TenantId, TenantReads>,
    pub bytes: usize,
    /// When a read was last left out because there was no room for its tenant.
    pub lost_ms: Option<TimestampMs>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct TenantReads {
    pub last_ms: BTreeMap<(Target, Reader), TimestampMs>,
    /// When a read was last left out.
    pub lost_ms: Option<TimestampMs>,
    bytes: usize,
}

impl Target {
    /// Other labels are kept only if the name says nothing, because dashboard variables give them many values.
    pub(super) fn of(selector: &[Matcher]) -> Vec<Self> {
        if let Some(names) = names_of(selector) {
            return names.iter().filter(|name| !name.is_empty()).cloned().map(Self::Metric).collect();
        }
        let has_name = selector.iter().any(super::limits_name);
        let mut kept: Vec<Matcher> =
            selector.iter().filter(|it| !has_name || it.name == METRIC_NAME).cloned().collect();
        kept.sort();
        vec![Self::Selector(selector_text(&kept))]
    }

    /// Returns the label that holds the target in a usage series.
    pub(super) fn label(&self) -> (&'static str, &str) {
        match self {
            Self::Metric(name) => ("metric", name.as_str()),
            Self::Selector(text) => ("selector", text.as_str()),
        }
    }

    fn bytes(&self) -> usize {
        READ_BYTES + self.label().1.len()
    }
}

impl Pending {
    /// Returns `false` if the read was left out.
    pub(super) fn add(&mut self, tenant: &TenantId, target: Target, reader: Reader, now_ms: TimestampMs) -> bool {
        if self.tenants.len() >= TENANTS_MAX && !self.tenants.contains_key(tenant) {
            self.lost_ms = Some(now_ms);
            return false;
        }

        let reads = self.tenants.entry(tenant.clone()).or_default();
        let bytes = target.bytes();
        let key = (target, reader);
        if let Some(last_ms) = reads.last_ms.get_mut(&key) {
            *last_ms = now_ms;
            return true;
        }

        if bytes > TEXT_BYTES_MAX || reads.bytes + bytes > TENANT_BYTES_MAX || self.bytes + bytes > NODE_BYTES_MAX {
            reads.lost_ms = Some(now_ms);
            return false;
        }

        reads.last_ms.insert(key, now_ms);
        reads.bytes += bytes;
        self.bytes += bytes;
        true
    }

    /// Returns a copy, so that nothing is lost if storing it fails or is canceled.
    pub(super) fn of(&self, tenant: &TenantId) -> TenantReads {
        self.tenants.get(tenant).cloned().unwrap_or_default()
    }

    /// Removes what has been stored, except for the reads that were repeated meanwhile.
    pub(super) fn remove(&mut self, tenant: &TenantId, stored: &TenantReads) {
        let Some(reads) = self.tenants.get_mut(tenant) else { return };
        reads.last_ms.retain(|key, last_ms| stored.last_ms.get(key) != Some(&*last_ms));
        reads.lost_ms = reads.lost_ms.filter(|lost_ms| stored.lost_ms != Some(*lost_ms));
        self.bytes -= reads.bytes;
        reads.bytes = reads.last_ms.keys().map(|(target, _)| target.bytes()).sum();
        self.bytes += reads.bytes;
    }

    pub(super) fn note_loss(&mut self, tenant: &TenantId, now_ms: TimestampMs) {
        self.tenants.entry(tenant.clone()).or_default().lost_ms = Some(now_ms);
    }

    pub(super) fn retain_tenants(&mut self, exists: impl Fn(&TenantId) -> bool) {
        self.tenants.retain(|tenant, _| exists(tenant));
        self.bytes = self.tenants.values().map(|reads| reads.bytes).sum();
    }
}

#[cfg(test)]
mod tests {
    use pharos_promql::{ParserOptions, parse_metric_selector};

    use super::*;

    fn metric(name: impl ToString) -> Target {
        Target::Metric(name.to_string())
    }

    #[test]
    fn a_selector_is_reduced_to_what_names_its_metrics() {
        let selector = |text: &str| Target::Selector(text.to_owned());
        for (text, expected) in [
            (r#"a{pod="1"}"#, vec![metric("a")]),
            (r#"{__name__=~"a|b",pod="1"}"#, vec![metric("a"), metric("b")]),
            (r#"{__name__=~"go_.*",pod="1"}"#, vec![selector(r#"{__name__=~"go_.*"}"#)]),
            (r#"{pod="1",__name__=~".+"}"#, vec![selector(r#"{__name__=~".+",pod="1"}"#)]),
        ] {
            assert_eq!(Target::of(&parse_metric_selector(text, &ParserOptions::NONE).unwrap()), expected, "{text}");
        }
    }

    #[test]
    fn a_read_that_is_repeated_while_it_is_stored_stays() {
        let mut pending = Pending::default();
        let tenant = TenantId::anonymous();
        pending.add(&tenant, metric("a"), Reader::Query, 1);
        pending.add(&tenant, metric("b"), Reader::Query, 1);
        let stored = pending.of(&tenant);
        pending.add(&tenant, metric("b"), Reader::Query, 2);
        pending.remove(&tenant, &stored);
        assert_eq!(pending.of(&tenant).last_ms, BTreeMap::from([((metric("b"), Reader::Query), 2)]));
        assert_eq!(pending.bytes, READ_BYTES + 1);
    }

    #[test]
    fn an_overflow_concerns_only_its_tenant() {
        let mut pending = Pending::default();
        let full = TenantId::anonymous();
        let other = TenantId::new("b").unwrap();
        assert!((0..100_000).any(|number| !pending.add(&full, metric(number), Reader::Query, 7)));
        assert!(pending.add(&other, metric("a"), Reader::Query, 8));
        assert_eq!((pending.of(&full).lost_ms, pending.of(&other).lost_ms, pending.lost_ms), (Some(7), None, None));
    }
}
