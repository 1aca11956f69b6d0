//! Vector matching: how the elements of two vectors are paired, and which labels the result has.

use pharos_model::LabelSet;
use pharos_promql::ast::{Binary, Cardinality, VectorMatching};

use super::binary::Outcome;
use super::rows::{Element, is_metadata, without_metadata};
use super::{Plain, Rejection, Result, SAME_LABELSET, both};

/// An `on (...)` or `ignoring (...)` clause, with its `group_left` or `group_right` labels.
pub(super) struct Matcher<'a>(pub &'a VectorMatching);

impl Matcher<'_> {
    fn is_listed(&self, name: &str) -> bool {
        self.0.labels.iter().any(|listed| listed == name)
    }

    /// Returns the labels that must be equal on both sides.
    pub(super) fn signature(&self, labels: &LabelSet) -> LabelSet {
        match self.0.on {
            true => labels.filter(|name| self.is_listed(name)),
            false => labels.filter(|name| !self.is_listed(name) && !is_metadata(name)),
        }
    }

    /// Returns the labels of the result, which are those of the "many" side plus the included ones of the "one" side.
    fn result(&self, many: &LabelSet, one: &LabelSet, keeps_name: bool) -> LabelSet {
        let mut labels = if keeps_name { many.clone() } else { without_metadata(many) };
        if self.0.card == Cardinality::OneToOne {
            labels = labels.filter(|name| self.is_listed(name) == self.0.on);
        }
        let mut builder = labels.to_builder();
        for name in &self.0.include {
            builder.set(name, one.get_or_empty(name));
        }
        builder.build()
    }
}

impl Plain<'_> {
    /// Matches the elements of two vectors. `apply` computes the result of a left and a right value, if there is one.
    pub(super) fn match_vectors<V: Clone + From<f64>>(
        &self,
        binary: &Binary,
        (left, right): (Vec<Element<V>>, Vec<Element<V>>),
        matcher: &Matcher<'_>,
        apply: impl Fn(&V, &V) -> Option<Outcome<V>>,
    ) -> Result<Vec<Element<V>>> {
        let matching = matcher.0;
        let fills = matching.fill_left.is_some() || matching.fill_right.is_some();
        if (left.is_empty() || right.is_empty()) && (!fills || left.is_empty() && right.is_empty()) {
            return Ok(Vec::new());
        }
        let one_is_left = matching.card == Cardinality::OneToMany;
        let (many, one) = if one_is_left { (right, left) } else { (left, right) };
        let keeps_name = binary.op.is_comparison();
        // A pair for which the operator has no result does not count as a match.
        let result = |(signature, many, one): Match<V>| {
            let mut labels = matcher.result(&many.labels, &one.labels, keeps_name);
            if binary.return_bool && !self.settings.delayed_names {
                labels = without_metadata(&labels);
            }
            let values = if one_is_left { (one.value, many.value) } else { (many.value, one.value) };
            let outcome = apply(&values.0, &values.1)?;
            Some(Pair { signature, labels, drop_name: many.drop_name, left: values.0, outcome })
        };
        let mut pairs: Vec<Pair<V>> = matches(&many, &one, matcher).into_iter().filter_map(result).collect();
        let unmatched = unmatched(&one, &pairs, matcher);
        pairs.extend(unmatched.into_iter().filter_map(result));
        if let Err(Rejection(mut reasons)) =
            both(refuse_duplicates(&one, matcher), refuse_second_matches(&pairs, matching))
        {
            // The engine may detect the duplicate label set first.
            if (1..pairs.len()).any(|i| pairs[..i].iter().any(|other| other.labels == pairs[i].labels)) {
                reasons.push(SAME_LABELSET.into());
            }
            return Err(Rejection(reasons));
        }
        Ok(pairs.into_iter().filter_map(|pair| self.pair_result(binary, pair)).collect())
    }

    fn pair_result<V>(&self, binary: &Binary, pair: Pair<V>) -> Option<Element<V>> {
        let labels = pair.labels;
        match pair.outcome {
            Outcome::Filtered(true) => {
                // This is the only place where upstream loses the mark that a name is to be dropped.
                if pair.drop_name {
                    self.leave_open();
                }
                Some(Element { labels, drop_name: pair.drop_name, value: pair.left })
            }
            Outcome::Filtered(false) => None,
            Outcome::Value(value) => Some(Element { labels, drop_name: binary.return_bool, value }),
        }
    }
}

/// Two matched elements.
struct Pair<V> {
    signature: LabelSet,
    /// The labels of the result.
    labels: LabelSet,
    /// Whether the name of the "many" side is to be dropped.
    drop_name: bool,
    /// The value of the left operand.
    left: V,
    outcome: Outcome<V>,
}

/// A signature, and the elements of the "many" and the "one" side that have it.
type Match<V> = (LabelSet, Element<V>, Element<V>);

fn filled<V: From<f64>>(labels: &LabelSet, value: f64) -> Element<V> {
    Element { labels: labels.clone(), drop_name: false, value: V::from(value) }
}

/// Pairs each element of the "many" side with its match on the "one" side, or with the fill value.
fn matches<V: Clone + From<f64>>(many: &[Element<V>], one: &[Element<V>], matcher: &Matcher<'_>) -> Vec<Match<V>> {
    let fill_one = match matcher.0.card {
        Cardinality::OneToMany => matcher.0.fill_left,
        _ => matcher.0.fill_right,
    };
    let partner = |element: &Element<V>| {
        let signature = matcher.signature(&element.labels);
        let partner = one.iter().find(|other| matcher.signature(&other.labels) == signature).cloned();
        let partner = partner.or_else(|| Some(filled(&signature, fill_one?)))?;
        Some((signature, element.clone(), partner))
    };
    many.iter().filter_map(partner).collect()
}

/// Pairs each element of the "one" side that has no result yet with the fill value for the "many" side.
fn unmatched<V: Clone + From<f64>>(one: &[Element<V>], pairs: &[Pair<V>], matcher: &Matcher<'_>) -> Vec<Match<V>> {
    let fill_many = match matcher.0.card {
        Cardinality::OneToMany => matcher.0.fill_right,
        _ => matcher.0.fill_left,
    };
    let Some(value) = fill_many else { return Vec::new() };
    let with_signature = one.iter().map(|element| (matcher.signature(&element.labels), element));
    with_signature
        .filter(|(signature, _)| pairs.iter().all(|pair| pair.signature != *signature))
        .map(|(signature, element)| (signature.clone(), filled(&signature, value), element.clone()))
        .collect()
}

/// Fails if the "one" side has more than one element in a match group.
fn refuse_duplicates<V>(one: &[Element<V>], matcher: &Matcher<'_>) -> Result<()> {
    let signatures: Vec<LabelSet> = one.iter().map(|element| matcher.signature(&element.labels)).collect();
    match (1..signatures.len()).any(|i| signatures[..i].contains(&signatures[i])) {
        true => Err(Rejection::new("found duplicate series for the match group")),
        false => Ok(()),
    }
}

/// Fails if a match group has more than one result or, with grouping, results with equal labels. Results that a filter
/// drops count too.
fn refuse_second_matches<V>(pairs: &[Pair<V>], matching: &VectorMatching) -> Result<()> {
    let is_one_to_one = matching.card == Cardinality::OneToOne;
    let is_second = |(i, pair): (usize, &Pair<V>)| {
        let mut group = pairs[..i].iter().filter(|other| other.signature == pair.signature);
        group.any(|other| is_one_to_one || other.labels == pair.labels)
    };
    match (pairs.iter().enumerate().any(is_second), is_one_to_one) {
        (false, _) => Ok(()),
        (true, true) => Err(Rejection::new(
            "multiple matches for labels: many-to-one matching must be explicit (group_left/group_right)",
        )),
        (true, false) => Err(Rejection::new("multiple matches for labels: grouping labels must ensure unique matches")),
    }
}
