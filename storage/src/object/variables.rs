//! The environment variables that compete for one setting of a store.

use std::collections::BTreeMap;

/// The names of the endpoint of S3, in the order of their precedence.
pub(super) const S3_ENDPOINT: &[&str] = &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];
const AWS_KEYS: &[&str] = &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_TOKEN"];
const AWS_ROLE: &[&str] = &["AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE"];
const GOOGLE_ACCOUNT: &[&str] =
    &["GOOGLE_SERVICE_ACCOUNT", "GOOGLE_SERVICE_ACCOUNT_KEY", "GOOGLE_SERVICE_ACCOUNT_PATH"];
const AZURE_ACCOUNT: &[&str] = &["AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"];
const AZURE_ENDPOINT: &[&str] = &["AZURE_STORAGE_ENDPOINT", "AZURE_ENDPOINT"];
const AZURE_KEY: &[&str] = &["AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY"];
const AZURE_IDENTITY: &[&str] = &["AZURE_CLIENT_ID", "AZURE_STORAGE_SAS_TOKEN"];

/// Adds `own` to `shared`, and removes the shared variables that would keep those from taking effect. A store could
/// otherwise be opened on the server, or with the credentials, of another.
pub fn override_variables(
    mut shared: BTreeMap<String, String>,
    own: Vec<(String, String)>,
) -> BTreeMap<String, String> {
    for (name, value) in &own {
        let others = rivals(name);
        // An empty value only unsets its own setting.
        if !value.is_empty() || others.contains(&name.as_str()) {
            shared.retain(|other, _| !others.contains(&other.as_str()));
        }
    }
    shared.extend(own);
    shared
}

/// Returns the variables that would override this one, or be mixed with it.
fn rivals(name: &str) -> Vec<&'static str> {
    match name {
        "AWS_ACCESS_KEY_ID" | "AWS_ROLE_ARN" => AWS_KEYS.to_vec(),
        "AWS_PROFILE" => [S3_ENDPOINT, AWS_KEYS, AWS_ROLE].concat(),
        "GOOGLE_APPLICATION_CREDENTIALS" => GOOGLE_ACCOUNT.to_vec(),
        _ if S3_ENDPOINT.contains(&name) => S3_ENDPOINT.to_vec(),
        _ if AZURE_ACCOUNT.contains(&name) => [AZURE_ACCOUNT, AZURE_ENDPOINT].concat(),
        _ if AZURE_IDENTITY.contains(&name) => [AZURE_KEY, AZURE_IDENTITY].concat(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variable_hides_the_shared_ones_that_would_override_it() {
        for (own, value, shared, is_hidden) in [
            ("AWS_ENDPOINT_URL", "to", "AWS_ENDPOINT_URL_S3", true),
            ("AWS_ENDPOINT_URL", "", "AWS_ENDPOINT_URL_S3", true),
            ("AWS_ENDPOINT_URL", "to", "AWS_ACCESS_KEY_ID", false),
            ("AWS_ACCESS_KEY_ID", "to", "AWS_SESSION_TOKEN", true),
            ("AWS_PROFILE", "to", "AWS_ACCESS_KEY_ID", true),
            ("AWS_PROFILE", "", "AWS_ACCESS_KEY_ID", false),
            ("GOOGLE_APPLICATION_CREDENTIALS", "to", "GOOGLE_SERVICE_ACCOUNT_KEY", true),
            ("AZURE_STORAGE_ACCOUNT", "to", "AZURE_STORAGE_ENDPOINT", true),
            ("AZURE_STORAGE_SAS_TOKEN", "to", "AZURE_STORAGE_KEY", true),
        ] {
            let both = BTreeMap::from([(shared.to_owned(), "both".to_owned())]);
            let variables = override_variables(both, vec![(own.to_owned(), value.to_owned())]);
            assert_eq!(variables[own], value);
            assert_eq!(!variables.contains_key(shared), is_hidden, "{own}={value} and {shared}");
        }
    }
}
