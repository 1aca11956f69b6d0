//! Describes a read that a worker may be able to rule out, so that a query need not send its fragment.

use pharos_model::Matcher;

use crate::source::{ReadUnit, SelectRequest};

/// A probe leaves out further labels, which only widens it. Probes are checked on the threads that run Raft.
const LABELS_MAX: usize = 16;

/// A selector on some units, with only the matchers that an index can check at once.
#[derive(Clone, Debug)]
pub(crate) struct Probe {
    pub request: SelectRequest,
    pub units: Vec<ReadUnit>,
}

impl Probe {
    pub(crate) fn of(request: &SelectRequest, units: &[ReadUnit]) -> Self {
        let labels = required_labels(request).take(LABELS_MAX);
        let matchers = labels.map(|(name, value)| Matcher::equal(name, value)).collect();
        Self { request: SelectRequest::raw(request.tenant.clone(), matchers, request.range), units: units.to_vec() }
    }

    /// Returns whether a probe of `request` has all labels that it requires.
    pub(crate) fn fits(request: &SelectRequest) -> bool {
        required_labels(request).nth(LABELS_MAX).is_none()
    }

    /// Returns whether this probe selects everything that `request` selects from `units`.
    pub(crate) fn covers(&self, request: &SelectRequest, units: &[ReadUnit]) -> bool {
        let own = &self.request;
        let has_range = own.range.start_ms <= request.range.start_ms && request.range.end_ms <= own.range.end_ms;
        has_range
            && self.units == units
            && own.tenant == request.tenant
            && required_labels(own).all(|label| required_labels(request).take(LABELS_MAX).any(|other| other == label))
    }
}

fn required_labels(request: &SelectRequest) -> impl Iterator<Item = (&str, &str)> {
    let labels = request.matchers.iter().filter_map(|matcher| Some((&*matcher.name, matcher.single_value()?)));
    labels.filter(|(_, value)| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use pharos_model::{TenantId, TimeRange};

    use super::*;
    use crate::read_unit::tests::unit;

    #[test]
    fn the_probe_of_a_huge_selector_is_small_and_covers_it() {
        let matchers = (0..10_000).map(|at| Matcher::equal(format!("label{at}").as_str(), "1")).collect();
        let request = SelectRequest::raw(TenantId::anonymous(), matchers, TimeRange::ALL);
        let probe = Probe::of(&request, &[unit(0)]);
        assert_eq!(probe.request.matchers.len(), LABELS_MAX);
        assert!(probe.covers(&request, &[unit(0)]));
    }

    #[test]
    fn a_probe_covers_only_narrower_reads_of_the_same_units() {
        let request = |labels: &[(&str, &str)], start_ms, end_ms| {
            let matchers = labels.iter().map(|&(name, value)| Matcher::equal(name, value)).collect();
            SelectRequest::raw(TenantId::anonymous(), matchers, TimeRange::new(start_ms, end_ms))
        };
        let probe = Probe::of(&request(&[("a", "1"), ("b", "")], 10, 20), &[unit(0)]);
        assert!(probe.covers(&request(&[("c", "3"), ("a", "1")], 10, 15), &[unit(0)]));
        assert!(!probe.covers(&request(&[("a", "1")], 10, 20), &[unit(0), unit(1)]));
        for (value, start_ms, end_ms) in [("2", 10, 20), ("", 10, 20), ("1", 9, 20), ("1", 10, 21)] {
            assert!(!probe.covers(&request(&[("a", value)], start_ms, end_ms), &[unit(0)]));
        }
    }
}
