use super::*;

#[test]
fn prints_like_prometheus() {
    let set = LabelSet::from_pairs([("__name__", "up"), ("job", "a\"b"), ("a.b", "x"), ("gone", "")]);
    assert_eq!(set.to_string(), r#"{__name__="up", "a.b"="x", job="a\"b"}"#);
}

#[test]
fn quotes_like_go() {
    let quoted = quote("ö€e\u{301}😀\u{ad}\u{200b}\u{a0}\u{e000}\u{e0001}\u{85}\u{7f}\t\u{1}");
    assert_eq!(quoted, "\"ö€e\u{301}😀\\u00ad\\u200b\\u00a0\\ue000\\U000e0001\\u0085\\x7f\\t\\x01\"");
}

#[test]
fn long_values_survive_the_canonical_form() {
    let long = "x".repeat(70_000);
    let set = LabelSet::from_pairs([("a", long.as_str()), ("b", "1")]);
    let back = LabelSet::from_canonical(set.as_bytes()).unwrap();
    assert_eq!(back.get("a"), Some(long.as_str()));
    assert_eq!(back.get("b"), Some("1"));
}

#[test]
fn encoded_labels_put_together_are_the_set() {
    let long = "x".repeat(300);
    let set = LabelSet::from_pairs([("__name__", "up"), ("a", long.as_str()), ("b", "1")]);
    let labels: Vec<_> = iter_encoded(set.as_bytes()).collect();
    assert_eq!(labels.iter().map(|label| label.name).collect::<Vec<_>>(), [&b"__name__"[..], b"a", b"b"]);
    assert_eq!(labels.iter().flat_map(|label| label.encoded).copied().collect::<Vec<u8>>(), set.as_bytes());
}

#[test]
fn setting_a_label_in_place_agrees_with_the_builder() {
    let long = "x".repeat(300);
    for set in [LabelSet::empty(), LabelSet::from_pairs([("b", "1"), ("bb", &long), ("d", "3")])] {
        for name in ["a", "b", "ba", "bb", "c", "d", "e"] {
            for value in ["", "v", &long] {
                assert_eq!(set.with(name, value), set.to_builder().set(name, value).build(), "{name}={value}");
            }
        }
    }
}

#[test]
fn canonical_bytes_from_outside_are_checked() {
    let mut bytes = Vec::new();
    push_label(&mut bytes, "b", "1");
    push_label(&mut bytes, "a", "1");
    assert_eq!(LabelSet::from_canonical(&bytes), Err(LabelsError::Unsorted("a".into())));
    assert_eq!(LabelSet::from_canonical(&bytes[..3]), Err(LabelsError::Truncated));
    assert_eq!(LabelSet::from_canonical(b"\x01a\x01\xff"), Err(LabelsError::InvalidUtf8));
    assert_eq!(LabelSet::from_canonical(b"\x01a\x00"), Err(LabelsError::Empty));
}

#[test]
fn order_is_by_label_not_by_bytes() {
    let short = LabelSet::from_pairs([("a", "zz")]);
    let long = LabelSet::from_pairs([("a", "bbb")]);
    assert!(long < short);
}

#[test]
fn the_order_is_that_of_the_labels_however_long_the_common_prefix_is() {
    let values = ["a", "b", "ab", "aaaaaaaa", "aaaaaaab", "aaaaaaaaa"].map(String::from);
    for prefix in (1..20).chain([300]).map(|len| "p".repeat(len)) {
        let mut sets = vec![LabelSet::from_pairs([("a", &prefix)])];
        for (name, value) in values.iter().flat_map(|name| values.iter().map(move |value| (name, value))) {
            sets.push(LabelSet::from_pairs([("a", &prefix), (name, value)]));
        }
        for (a, b) in sets.iter().flat_map(|a| sets.iter().map(move |b| (a, b))) {
            assert_eq!(a.cmp(b), a.iter().cmp(b), "{a} and {b}");
        }
    }
}
