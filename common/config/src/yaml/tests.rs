//! Tests that the results match those of Go's `yaml.v2` for the same input.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::*;

fn read<T: DeserializeOwned>(text: &str) -> Result<Option<T>, String> {
    parse(text).map_err(|error| error.to_string().lines().next().unwrap_or_default().to_owned())
}

#[test]
fn plain_scalars_have_the_types_of_yaml_1_1() {
    for (text, expected) in [
        ("on", json!(true)),
        ("No", json!(false)),
        ("010", json!(8)),
        ("0o10", json!(8)),
        ("0x1F", json!(31)),
        ("1_000", json!(1000)),
        ("-.5e1", json!(-5.0)),
        ("089", json!(89.0)),
        ("'on'", json!("on")),
        ("1.2.3", json!("1.2.3")),
        ("!!str 7", json!("7")),
        ("!!binary aGk=", json!("hi")),
    ] {
        assert_eq!(read(text), Ok(Some(expected)), "{text}");
    }
    assert_eq!(read::<Value>("~"), Ok(None));
}

#[test]
fn a_text_takes_every_scalar_as_it_is_written() {
    let texts = BTreeMap::from([("a", "007"), ("b", "on"), ("c", "1e3"), ("d", ""), ("e", "null")]);
    let texts: BTreeMap<String, String> = texts.into_iter().map(|(key, value)| (key.into(), value.into())).collect();
    assert_eq!(read("{a: 007, b: on, c: 1e3, d: , e: 'null'}"), Ok(Some(texts)));
    assert_eq!(read::<Vec<String>>("[[a]]"), Err("line 1, column 2: cannot unmarshal !!seq into string".into()));
}

#[test]
fn numbers_fit_every_type_that_holds_them() {
    assert_eq!(read("[1, 1.9, 1e3]"), Ok(Some(vec![1_i64, 1, 1000])));
    assert_eq!(read("[1, 0x10]"), Ok(Some(vec![1.0_f64, 16.0])));
    assert_eq!(read::<Vec<u64>>("[1,\n -1]"), Err("line 2, column 2: cannot unmarshal !!int into uint".into()));
    assert_eq!(read::<Vec<bool>>("[yes, 1]"), Err("line 1, column 7: cannot unmarshal !!int into bool".into()));
}

#[test]
fn merged_keys_may_not_be_given_again_in_a_free_map() {
    let merged = "- &common {a: 1}\n- {<<: *common, b: 2}";
    let maps: Vec<BTreeMap<String, u64>> = read(merged).unwrap().unwrap();
    assert_eq!(maps[1], BTreeMap::from([("a".into(), 1), ("b".into(), 2)]));
    let again = "- &common {a: 1}\n- {<<: *common, a: 2}";
    assert_eq!(read::<Vec<BTreeMap<String, u64>>>(again), Err("line 2, column 17: key a already set".into()));
    assert_eq!(read::<BTreeMap<String, u64>>("{a: 1, a: 1}"), Err("line 1, column 8: key a already set".into()));
}

#[test]
fn only_the_first_document_counts() {
    assert_eq!(read("a\n---\nb: [\n"), Ok(Some("a".to_owned())));
    let has_more = |text: &str| parse_first::<String>(text).unwrap().1;
    assert!(["a\n---\nb", "a\n---\n", "a\n--- [", "---\n---\na"].into_iter().all(has_more));
    assert!(!["", "# a", "a", "---\na\n...\n"].into_iter().any(has_more));
}

#[test]
fn invalid_yaml_is_rejected_with_its_line() {
    for (text, position) in [("a:\n\tb: 1", "line 2"), ("a: *b", "line 1"), ("a: [1", "line 1"), ("a: b: c", "line 1")]
    {
        let error = read::<Value>(text).unwrap_err();
        assert!(error.starts_with(position), "{text}: {error}");
    }
}
