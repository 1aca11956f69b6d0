//! Refuses what a node would silently misread in `auth.yml`, `limits.yml` or `retention.yml`. It is for new versions
//! only, because a stored one must stay readable.

use pharos_yaml::{Content, Node, Scalar, Value, first_document, has_further_content};

pub fn check_unambiguous(text: &str) -> Result<(), String> {
    if has_further_content(text) {
        return Err("the text after `---` would be ignored: merge it into one YAML document".to_owned());
    }
    // The caller's own parser reports syntax errors.
    let Ok((Some(root), _)) = first_document(text) else { return Ok(()) };
    check_values(&root.node)
}

/// Aliases of collections are not followed, because their anchors have been checked.
fn check_values(node: &Node<'_>) -> Result<(), String> {
    match &node.content {
        Content::Scalar(_) => Ok(()),
        Content::Sequence(items) => items.iter().filter(|it| !it.is_alias).try_for_each(|it| check_values(&it.node)),
        Content::Mapping(pairs) => {
            pairs.iter().try_for_each(|(key, value)| match (&key.node.content, &value.node.content) {
                (Content::Scalar(name), Content::Scalar(scalar)) => {
                    check_value(&name.text().unwrap_or_default(), scalar)
                        .map_err(|reason| format!("line {}: {reason}", key.node.position.0))
                }
                _ if value.is_alias => Ok(()),
                _ => check_values(&value.node),
            })
        }
    }
}

fn check_value(key: &str, value: &Scalar<'_>) -> Result<(), String> {
    if key == "expires" && value.is_omitted() {
        return Err(
            "`expires` has no value. Give it one, or remove the key for credentials that never expire".to_owned()
        );
    }
    let is_count = key == "series_limit" || key.contains("max_") || key.ends_with("_shard_size");
    let Ok(Value::Float(number)) = value.value() else { return Ok(()) };
    let text = value.text().unwrap_or_default();
    // In many languages, `1.000` is a thousand.
    let is_grouped = text.split_once('.').is_some_and(|(before, after)| before.len() <= 3 && after == "000");
    if is_count && (number.fract() != 0.0 || is_grouped) {
        return Err(format!("`{key}` must be a whole number without a point, and is {text}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_separator_with_content_after_it_is_refused() {
        for text in
            ["", "a: 1", "---\na: 1\n", "a: 1\n---\n", "a: 1\r\n--- # end\r\n\r\n# b: 2\r\n", "a: |\n  ---\n  b\n"]
        {
            assert_eq!(check_unambiguous(text), Ok(()), "{text:?}");
        }
        for text in
            ["a: 1\n---\nb: 2", "a: 1\r\n---\r\nb: 2\r\n---\r\n", "a: 1\n--- {b: 2}", "---\n---\nb: 2", "a: 1\n---\n{"]
        {
            assert!(check_unambiguous(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn a_count_may_have_no_fraction_and_an_expiry_needs_a_value() {
        let limit =
            |value: &str| check_unambiguous(&format!("tenants: {{a: {{max_global_series_per_user: {value}}}}}"));
        assert!(["1500", "1_500", "1.5e6", "1500.0", "0"].into_iter().all(|value| limit(value).is_ok()));
        assert!(["1.500", "0.5", "10.000", ".nan"].into_iter().all(|value| limit(value).is_err()));
        assert!(check_unambiguous("default: {request_rate: &half 0.5}").is_ok());
        assert!(check_unambiguous("default: {request_rate: &half 0.5, series_limit: *half}").is_err());
        let error = check_unambiguous("identities:\n- name: a\n  expires:\n  user: u\n").unwrap_err();
        assert!(error.starts_with("line 3: `expires` has no value"), "{error}");
        assert!(check_unambiguous("identities: [{name: a, expires: null}]").is_ok());
    }
}
