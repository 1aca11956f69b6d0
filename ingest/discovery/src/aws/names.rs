//! Label naming for the AWS services that expose nearly all of their fields as labels.

use serde_json::Value;

use super::super::fields::text;
use super::super::labels::MetaLabels;

/// A mapping from response fields to labels. `plain` lists the fields whose label is the field name in snake case
/// (`DBSystemId` becomes `db_system_id`), and `renamed` lists the others.
pub(super) struct Fields {
    /// Prefix of every label name.
    pub(super) prefix: &'static str,
    pub(super) plain: &'static str,
    pub(super) renamed: &'static [(&'static str, &'static str)],
}

impl Fields {
    pub(super) fn fill(&self, labels: &mut MetaLabels, of: &Value) {
        let plain = self.plain.split_whitespace().map(|name| (snake_case(name), format!("/{name}")));
        let renamed = self.renamed.iter().map(|(name, pointer)| ((*name).to_owned(), (*pointer).to_owned()));
        for (name, pointer) in plain.chain(renamed) {
            labels.set(&format!("{}{name}", self.prefix), without_fractional_seconds(text(of, &pointer)));
        }
    }
}

fn snake_case(name: &str) -> String {
    let mut out = String::new();
    let chars: Vec<char> = name.chars().collect();
    for (i, char) in chars.iter().enumerate() {
        let begins_word = char.is_ascii_uppercase() && i > 0 && {
            let is_within = chars[i - 1].is_ascii_uppercase();
            !is_within || chars.get(i + 1).is_some_and(char::is_ascii_lowercase)
        };
        if begins_word {
            out.push('_');
        }
        out.push(char.to_ascii_lowercase());
    }
    out
}

/// Strips the fractional seconds from a timestamp. Other strings are returned unchanged.
fn without_fractional_seconds(text: String) -> String {
    match text.split_once('.') {
        Some((time, rest)) if time.len() == "2026-01-02T03:04:05".len() && time.as_bytes()[10] == b'T' => {
            format!("{time}{}", rest.trim_start_matches(|char: char| char.is_ascii_digit()))
        }
        _ => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_get_underscores_between_their_words() {
        for (name, label) in [
            ("DBSystemId", "db_system_id"),
            ("MultiAZ", "multi_az"),
            ("IAMDatabaseAuthenticationEnabled", "iam_database_authentication_enabled"),
            ("ServerlessV2PlatformVersion", "serverless_v2_platform_version"),
            ("PerformanceInsightsKMSKeyId", "performance_insights_kms_key_id"),
            ("ARN", "arn"),
        ] {
            assert_eq!(snake_case(name), label);
        }
        assert_eq!(without_fractional_seconds("2026-01-02T03:04:05.678Z".to_owned()), "2026-01-02T03:04:05Z");
        assert_eq!(without_fractional_seconds("8.0.35".to_owned()), "8.0.35");
    }
}
