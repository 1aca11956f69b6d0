//! Selectors of classic histograms that also read native ones (`promql-native-histograms-as-classic`).
//!
//! Lowering marks such a selector with a matcher that every series satisfies. The mark reaches the workers with the
//! plan, so the flag of the node that received the query decides.

use pharos_model::labels::METRIC_NAME;
use pharos_model::{MatchOp, Matcher};

const MARK_LABEL: &str = "__as_classic__";
pub(crate) const BOUND_LABEL: &str = "le";

/// The series of a classic histogram that a selector names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClassicPart {
    Buckets,
    Count,
    Sum,
}

/// What a marked selector converts.
#[derive(Clone, Debug)]
pub(crate) struct AsClassic {
    /// The name in the selector, and that name without its suffix.
    pub name: String,
    pub native_name: String,
    pub part: ClassicPart,
    /// The matchers on `le`, which storage cannot apply.
    pub bounds: Vec<Matcher>,
}

impl AsClassic {
    /// Marks the matchers if they name a part of a classic histogram.
    pub(crate) fn mark(matchers: &mut Vec<Matcher>) {
        if Self::named_by(matchers).is_some() {
            matchers.extend(Matcher::new(MatchOp::NotEqual, MARK_LABEL, "false").ok());
        }
    }

    pub(crate) fn from_marked(matchers: &[Matcher]) -> Option<Self> {
        matchers.iter().any(|matcher| matcher.name == MARK_LABEL).then(|| Self::named_by(matchers))?
    }

    fn named_by(matchers: &[Matcher]) -> Option<Self> {
        let mut names = matchers.iter().filter(|matcher| matcher.name == METRIC_NAME);
        let name = &names.next().filter(|only| only.op == MatchOp::Equal && names.next().is_none())?.value;

        let parts = [("_bucket", ClassicPart::Buckets), ("_count", ClassicPart::Count), ("_sum", ClassicPart::Sum)];
        let (native_name, part) =
            parts.into_iter().find_map(|(suffix, part)| Some((name.strip_suffix(suffix)?, part)))?;
        let bounds = matchers.iter().filter(|matcher| matcher.name == BOUND_LABEL).cloned().collect();
        (!native_name.is_empty()).then(|| Self {
            name: name.clone(),
            native_name: native_name.to_owned(),
            part,
            bounds,
        })
    }
}

/// Returns the matchers for the stored series that a selector reads. Those of a marked selector also admit the native
/// histogram.
pub(crate) fn stored_matchers(matchers: &[Matcher]) -> Vec<Matcher> {
    let Some(classic) = AsClassic::from_marked(matchers) else { return matchers.to_vec() };
    // A value that is too long for a regular expression leaves its matcher as it is.
    let or = |matcher: &Matcher, other: &String| {
        Matcher::any_of(&matcher.name, [&matcher.value, other]).unwrap_or_else(|_| matcher.clone())
    };
    let widened = |matcher: &Matcher| match matcher.name.as_str() {
        MARK_LABEL => None,
        METRIC_NAME => Some(or(matcher, &classic.native_name)),
        BOUND_LABEL if !matcher.matches_empty() => (matcher.op == MatchOp::Equal).then(|| or(matcher, &String::new())),
        _ => Some(matcher.clone()),
    };
    matchers.iter().filter_map(widened).collect()
}
