//! Combines the selectors that a user has from several groups into one.

use std::collections::BTreeSet;

use pharos_model::{MatchOp, Matcher};

/// Returns one selector for the series that any of the selectors matches. That exists if they differ only in one `=` or
/// `=~` matcher on the same label.
pub(super) fn union(selectors: &[&[Matcher]]) -> Option<Vec<Matcher>> {
    let is_shared = |matcher: &&Matcher| selectors.iter().all(|selector| selector.contains(matcher));
    let mut shared: Vec<Matcher> = selectors.first()?.iter().filter(is_shared).cloned().collect();
    let rests: Vec<Vec<&Matcher>> =
        selectors.iter().map(|selector| selector.iter().filter(|it| !shared.contains(it)).collect()).collect();

    // A selector with nothing but the shared matchers includes all others.
    if rests.iter().any(Vec::is_empty) {
        return Some(shared);
    }

    let name = &rests[0][0].name;
    let pattern = |rest: &Vec<&Matcher>| match rest[..] {
        [only] if only.name == *name && only.op == MatchOp::Equal => {
            Some(Matcher::any_of(name, [&only.value]).ok()?.value)
        }
        // An unterminated `\Q` would turn the following alternatives into literal text.
        [only] if only.name == *name && only.op == MatchOp::Regex && !only.value.contains(r"\Q") => {
            Some(format!("(?:{})", only.value))
        }
        _ => None,
    };

    let patterns: BTreeSet<String> = rests.iter().map(pattern).collect::<Option<_>>()?;
    shared.push(Matcher::new(MatchOp::Regex, name, Vec::from_iter(patterns).join("|")).ok()?);
    Some(shared)
}

#[cfg(test)]
mod tests {
    use pharos_promql::{ParserOptions, parse_metric_selector};

    use super::*;

    #[test]
    fn selectors_are_combined_only_if_the_result_is_exact() {
        let parse = |text: &str| parse_metric_selector(text, &ParserOptions::default()).unwrap();
        for (selectors, expected) in [
            (&[r#"{a="1"}"#, r#"{a="1"}"#][..], Some(r#"{a="1"}"#)),
            (&[r#"{a="1",b="2"}"#, r#"{a="1"}"#], Some(r#"{a="1"}"#)),
            (&[r#"{b="2",a="x.y"}"#, r#"{a=~"(?i)z.*",b="2"}"#], Some(r#"{b="2",a=~`(?:(?i)z.*)|x\.y`}"#)),
            (&[r#"{a="1"}"#, r#"{b="1"}"#], None),
            (&[r#"{a="1"}"#, r#"{a!="2"}"#], None),
            (&[r#"{a="1",b="1"}"#, r#"{a="2",b="2"}"#], None),
        ] {
            let parsed: Vec<_> = selectors.iter().map(|text| parse(text)).collect();
            let parsed: Vec<_> = parsed.iter().map(Vec::as_slice).collect();
            assert_eq!(union(&parsed), expected.map(parse), "{selectors:?}");
        }
    }
}
