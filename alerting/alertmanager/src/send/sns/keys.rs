//! AWS credentials for SNS: static keys from the configuration, the environment or a profile, and roles to assume.
//!
//! The credential endpoints of EC2 instances and containers are not queried.

use std::collections::BTreeMap;
use std::path::PathBuf;

use chrono::DateTime;
use form_urlencoded::Serializer;
use pharos_config::Secret;
use pharos_config::remote_auth::SigV4Config;
use pharos_http_client::cloud::aws::Keys;
use pharos_model::TimestampMs;

use super::rejected;
use crate::send::SendResult;
use crate::send::renderer::Renderer;

#[derive(Debug)]
pub(super) enum Source {
    Keys(Keys),
    Role(Role),
}

/// An IAM role to assume through STS.
#[derive(Debug)]
pub(super) struct Role {
    arn: String,
    session_name: String,
    external_id: String,
    /// The keys that sign the `AssumeRole` request, or `None` if a web identity token is used instead.
    pub(super) asker: Option<Keys>,
    web_token: Secret,
}

fn keys(id: &str, secret: &str, token: &str) -> Keys {
    Keys { id: id.to_owned(), secret: Secret::new(secret), token: Secret::new(token), expires_at: None }
}

/// Parses a role's temporary credentials and their expiry time from an STS response.
pub(super) fn of_role(response: &str) -> Option<(Keys, TimestampMs)> {
    let field = |name: &str| response.split(&format!("<{name}>")).nth(1)?.split('<').next();
    let end = DateTime::parse_from_rfc3339(field("Expiration")?).ok()?.timestamp_millis();
    Some((keys(field("AccessKeyId")?, field("SecretAccessKey")?, field("SessionToken")?), end))
}

/// Registers the secret parts of `keys` to be masked in errors.
pub(super) fn hide(keys: &Keys, renderer: &Renderer<'_>) {
    renderer.hide(keys.secret.expose());
    renderer.hide(keys.token.expose());
}

impl Role {
    pub(super) fn form(&self) -> String {
        let mut form = Serializer::new(String::new());
        let action = if self.asker.is_some() { "AssumeRole" } else { "AssumeRoleWithWebIdentity" };
        form.append_pair("Action", action).append_pair("Version", "2011-06-15");
        form.append_pair("RoleArn", &self.arn).append_pair("RoleSessionName", &self.session_name);
        for (key, value) in [("ExternalId", &*self.external_id), ("WebIdentityToken", self.web_token.expose())] {
            if !value.is_empty() {
                form.append_pair(key, value);
            }
        }
        form.finish()
    }
}

/// Finds credentials in the same order as the AWS tools. Files are read each time, because the keys in them are
/// rotated.
pub(super) fn find(
    config: &SigV4Config,
    environment: &BTreeMap<String, String>,
    renderer: &Renderer<'_>,
) -> Result<Source, SendResult> {
    let variable = |name: &str| environment.get(name).map(String::as_str).unwrap_or_default();
    let session_name = [&*config.session_name, variable("AWS_ROLE_SESSION_NAME"), "alertmanager"];
    let session_name = session_name.into_iter().find(|name| !name.is_empty()).unwrap_or_default().to_owned();
    let profile = [&*config.profile, variable("AWS_PROFILE")].into_iter().find(|name| !name.is_empty());
    let (web_role, web_token) = (variable("AWS_ROLE_ARN"), variable("AWS_WEB_IDENTITY_TOKEN_FILE"));
    let found = if !config.access_key.is_empty() {
        keys(config.access_key.expose(), config.secret_key.expose(), "")
    } else if let Some(profile) = profile {
        of_profile(profile, environment, renderer)?
    } else if !variable("AWS_ACCESS_KEY_ID").is_empty() {
        let [id, secret, token] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"].map(variable);
        keys(id, secret, token)
    } else if !web_role.is_empty() && !web_token.is_empty() && config.role_arn.is_empty() {
        let web_token = Secret::new(renderer.secret("AWS_WEB_IDENTITY_TOKEN", "", web_token)?);
        let (arn, external_id) = (web_role.to_owned(), String::new());
        return Ok(Source::Role(Role { arn, session_name, external_id, asker: None, web_token }));
    } else {
        of_profile("default", environment, renderer)?
    };
    hide(&found, renderer);
    if config.role_arn.is_empty() {
        return Ok(Source::Keys(found));
    }
    let (arn, external_id) = (config.role_arn.clone(), config.external_id.clone());
    Ok(Source::Role(Role { arn, session_name, external_id, asker: Some(found), web_token: Secret::default() }))
}

/// Reads the keys of a profile from the shared credentials file, by default `~/.aws/credentials`.
fn of_profile(
    profile: &str,
    environment: &BTreeMap<String, String>,
    renderer: &Renderer<'_>,
) -> Result<Keys, SendResult> {
    let home = || Some(PathBuf::from(environment.get("HOME")?).join(".aws/credentials"));
    let path = environment.get("AWS_SHARED_CREDENTIALS_FILE").map(PathBuf::from).or_else(home).unwrap_or_default();
    let text = renderer.secret("credentials", "", &path.to_string_lossy())?;
    let mut fields = BTreeMap::new();
    let mut is_inside = false;
    for line in text.lines().map(str::trim).filter(|line| !line.starts_with(['#', ';'])) {
        if let Some(name) = line.strip_prefix('[').and_then(|line| line.strip_suffix(']')) {
            is_inside = name.trim() == profile;
        } else if let Some((key, value)) = line.split_once('=').filter(|_| is_inside) {
            fields.insert(key.trim().to_ascii_lowercase(), value.trim());
        }
    }
    let field = |name: &str| fields.get(name).copied().unwrap_or_default();
    let [id, secret, token] = ["aws_access_key_id", "aws_secret_access_key", "aws_session_token"].map(field);
    if id.is_empty() || secret.is_empty() {
        return Err(rejected(&format!("no keys for AWS: the profile {profile:?} has none in {}", path.display())));
    }
    Ok(keys(id, secret, token))
}
