use fastrand::Rng;
use pharos_model::MatchOp;
use pharos_model::matcher::all_match;

use super::*;
use crate::matcher::{Grammar, deferred_matcher, parse_matchers};

/// Few letters, so that random patterns often match random values.
const LETTERS: [&str; 9] = ["a", "a", "a", "b", "b", "A", "é", "]", "."];
const SYNTAX: [&str; 32] = [
    ".",
    ".*",
    ".*",
    ".+",
    "?",
    "*",
    "+",
    "{0}",
    "{0,2}",
    "{,2}",
    "{",
    "|",
    "|",
    "(",
    "(?:",
    ")",
    ")",
    "(a|b)",
    "(a|)",
    "(?i)",
    "(?i:a)",
    "[ab]",
    "[^a]",
    "[]a]",
    r"[\]|]",
    "[[:alpha:]]",
    r"\.",
    r"\w",
    r"\b",
    r"\Qa|\E",
    "^",
    "$",
];

fn pick<'a>(rng: &mut Rng, texts: &[&'a str]) -> &'a str {
    texts[rng.usize(..texts.len())]
}

fn random_value(rng: &mut Rng) -> String {
    (0..rng.usize(..4)).map(|_| pick(rng, &LETTERS)).collect()
}

fn random_matcher(rng: &mut Rng) -> Option<Matcher> {
    let name = pick(rng, &["x", "y"]);
    let token = |rng: &mut Rng| if rng.bool() { pick(rng, &LETTERS) } else { pick(rng, &SYNTAX) };
    let pattern: String = (0..rng.usize(..7)).map(|_| token(rng)).collect();
    match rng.usize(..10) {
        0 => deferred_matcher(MatchOp::Equal, name, &random_value(rng)),
        1 => deferred_matcher(MatchOp::NotEqual, name, &random_value(rng)),
        2 => deferred_matcher(MatchOp::NotRegex, name, &pattern),
        _ => deferred_matcher(MatchOp::Regex, name, &pattern),
    }
    .ok()
}

#[test]
fn the_candidates_include_every_list_that_matches() {
    let mut indexed_matches = 0;
    for seed in 0..8 {
        let rng = &mut Rng::with_seed(seed);
        let list = |_| (0..rng.usize(1..3)).filter_map(|_| random_matcher(rng)).collect();
        let lists: Vec<Vec<Matcher>> = (0..200).map(list).collect();
        let mut index = Index::from_lists(lists.iter());
        let (removed, kept): (Vec<_>, Vec<_>) = (0..lists.len()).partition(|_| rng.usize(..5) == 0);
        removed.iter().for_each(|number| index.remove(*number, &lists[*number]));

        for _ in 0..150 {
            let labels = LabelSet::from_pairs([("x", random_value(rng)), ("y", random_value(rng))]);
            let first = rng.usize(..20);
            let matches = |number: &usize| all_match(&lists[*number], &labels);
            let expected: Vec<_> = kept.iter().copied().filter(|number| *number >= first).filter(matches).collect();
            let found: Vec<_> = index.candidates(&labels, first).into_iter().filter(matches).collect();
            let missed = expected.iter().find(|number| !found.contains(number)).map(|number| &lists[*number]);
            assert_eq!(found, expected, "seed {seed}, {labels}: {missed:?}");
            indexed_matches += found.iter().filter(|number| !index.others.contains(number)).count();
        }

        kept.iter().for_each(|number| index.remove(*number, &lists[*number]));
        assert_eq!(index, Index::default());
    }
    assert!(indexed_matches > 800, "only {indexed_matches} matches were found by their text");
}

#[test]
fn few_of_many_similar_lists_are_candidates() {
    let labels = LabelSet::from_pairs([("alertname", "HostDown"), ("instance", "old-17-db.example.org:9100")]);
    for template in [
        r#"alertname="HostDown", instance="old-#-db.example.org:9100""#,
        r#"alertname="HostDown", instance=~"old-#-.*""#,
        r#"alertname=~"Host.*", instance=~".*-#-.*""#,
        r#"instance=~"(old|new)-#-[a-z]+\\.example\\.org:\\d+""#,
        r#"instance=~"old-(#|x#)-.+""#,
        r#"instance=~"^old-#-.*$|gone-#""#,
        r#"instance=~".+-#-db.example.org:9100", job!="x""#,
    ] {
        let list = |number: usize| parse_matchers(&template.replace('#', &number.to_string()), Grammar::Utf8);
        let lists: Vec<_> = (0..40).map(|number| list(number).unwrap().value).collect();
        let candidates = Index::from_lists(lists.iter()).candidates(&labels, 0);
        assert!(candidates.contains(&17) && candidates.len() <= 6, "{template}: {candidates:?}");
    }
}
