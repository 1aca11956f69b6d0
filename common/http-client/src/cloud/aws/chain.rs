//! The AWS credential provider chain. It tries the same sources in the same order as AWS' own tools: the configuration,
//! the environment, a web identity token, a profile, the container and the instance.

use bytes::Bytes;
use chrono::DateTime;
use http::Method;
use http::header::AUTHORIZATION;
use pharos_config::Secret;
use pharos_fs::read_text;
use reqwest::Url;
use serde::Deserialize;
use tokio::process::Command;

use super::super::{CloudError, TokenRequest, is_loopback, secret_header};
use super::cache::REFRESHED_BEFORE_MS;
use super::profile::Profile;
use super::{CredentialChain, Keys, Scope, endpoint, is_true, sign};

/// The metadata endpoint at which containers on AWS get their credentials.
const CONTAINER_METADATA_URL: &str = "http://169.254.170.2";
/// The hosts other than loopback that may serve credentials without TLS.
const PLAIN_HTTP_HOSTS: [&str; 3] = ["169.254.170.2", "169.254.170.23", "[fd00:ec2::23]"];
/// The maximum length of a chain of `source_profile` references.
const PROFILES_MAX: usize = 8;
/// The lifetime that is assumed for keys from a program that names no expiry. It runs again every five minutes.
const PRINTED_LIFETIME_MS: i64 = REFRESHED_BEFORE_MS + 5 * 60 * 1000;
/// The profile settings that need the tokens of a signed-in user, which only the AWS CLI has.
const SIGN_IN_SETTINGS: [&str; 2] = ["sso_start_url", "sso_session"];

/// Credentials in the format that metadata services and credential programs return.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct IssuedKeys {
    access_key_id: String,
    secret_access_key: Secret,
    #[serde(alias = "SessionToken")]
    token: Option<Secret>,
    expiration: Option<String>,
}

#[derive(Deserialize)]
struct Machine {
    region: String,
}

/// An IAM role to assume. STS issues its credentials to callers that are allowed to assume it.
struct Role<'a> {
    arn: &'a str,
    external_id: &'a str,
    session_name: &'a str,
    tags: Vec<(String, String)>,
}

impl CredentialChain {
    /// Fails if the environment cannot provide credentials. This contacts no service and runs no program.
    pub fn check_environment(&self) -> Result<(), CloudError> {
        let is_set = |name: &str| !self.clouds.variable(name).is_empty();
        let failed = |problem: &str| Err(CloudError::Credentials(problem.to_owned()));
        if is_set("AWS_ACCESS_KEY_ID") != is_set("AWS_SECRET_ACCESS_KEY") {
            return failed("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY must be set together");
        }

        let variables = [
            "AWS_ACCESS_KEY_ID",
            "AWS_WEB_IDENTITY_TOKEN_FILE",
            "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
            "AWS_CONTAINER_CREDENTIALS_FULL_URI",
        ];

        let profile = Profile::selected(&self.clouds, &*self.context.fs)?;
        let mut settings = ["aws_access_key_id", "role_arn", "credential_process"].iter().chain(&SIGN_IN_SETTINGS);
        let has_source = variables.into_iter().any(is_set) || settings.any(|key| !profile.get(key).is_empty());
        if !has_source && self.is_metadata_disabled() {
            return failed(
                "no credentials: AWS_EC2_METADATA_DISABLED is set, and there is neither AWS_ACCESS_KEY_ID with \
                 AWS_SECRET_ACCESS_KEY nor a profile with credentials",
            );
        }
        Ok(())
    }

    pub(super) async fn find_region(&self) -> Result<String, CloudError> {
        let variables = ["AWS_REGION", "AWS_DEFAULT_REGION"].map(|name| self.clouds.variable(name).to_owned());
        let known = [self.identity.region.clone()].into_iter().chain(variables).find(|region| !region.is_empty());
        if let Some(region) = known {
            return Ok(region);
        }

        let profile = Profile::read(self.profile_name(), &self.clouds, &*self.context.fs)?.unwrap_or_default();
        if !profile.get("region").is_empty() {
            return Ok(profile.get("region").to_owned());
        }

        let document =
            async { self.instance_metadata().await?.get("/latest/dynamic/instance-identity/document").await };
        let document = document.await.map_err(|error| {
            CloudError::Credentials(format!(
                "no AWS region is configured, and the instance metadata provides none: {error}"
            ))
        })?;

        let broken =
            |error: serde_json::Error| CloudError::Broken { issuer: "AWS metadata", problem: error.to_string() };
        serde_json::from_str::<Machine>(&document).map(|machine| machine.region).map_err(broken)
    }

    pub(super) async fn find_keys(&self) -> Result<Keys, CloudError> {
        let identity = &self.identity;
        let keys = self.own_keys().await?;
        if identity.role_arn.is_empty() {
            return Ok(keys);
        }
        let tags = identity.tags.iter().map(|(key, value)| (key.clone(), value.clone())).collect();
        let arn = &*identity.role_arn;
        let external_id = &*identity.external_id;
        let session_name = &*identity.session_name;
        self.assume(&keys, Role { arn, external_id, session_name, tags }).await
    }

    fn profile_name(&self) -> &str {
        if self.identity.profile.is_empty() { Profile::selected_name(&self.clouds) } else { &self.identity.profile }
    }

    fn environment_keys(&self) -> Option<Keys> {
        let [id, secret] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"].map(|name| self.clouds.variable(name));
        let token = self.clouds.first_variable(&["AWS_SESSION_TOKEN", "AWS_TOKEN"]);
        (!id.is_empty() && !secret.is_empty()).then(|| static_keys(id, secret, token))
    }

    async fn own_keys(&self) -> Result<Keys, CloudError> {
        let identity = &self.identity;
        let variable = |name: &str| self.clouds.variable(name);
        if !identity.access_key.is_empty() && !identity.secret_key.is_empty() {
            return Ok(static_keys(identity.access_key.expose(), identity.secret_key.expose(), ""));
        }

        if identity.profile.is_empty() {
            if let Some(keys) = self.environment_keys() {
                return Ok(keys);
            }
            let role = variable("AWS_ROLE_ARN");
            let file = variable("AWS_WEB_IDENTITY_TOKEN_FILE");
            if !role.is_empty() && !file.is_empty() {
                return self.assume_by_token(role, variable("AWS_ROLE_SESSION_NAME"), file).await;
            }
        }

        let name = self.profile_name();
        match self.profile_keys(name, PROFILES_MAX).await? {
            Some(keys) => Ok(keys),
            None if !identity.profile.is_empty() => {
                Err(CloudError::Credentials(format!("AWS profile {name:?} does not exist or has no credentials")))
            }
            None => self.keys_of_host().await,
        }
    }

    /// Returns the credentials of a profile, or `None` if the profile does not exist or configures no credentials.
    async fn profile_keys(&self, name: &str, left: usize) -> Result<Option<Keys>, CloudError> {
        let failed = |problem: &str| CloudError::Credentials(format!("AWS profile {name:?} {problem}"));
        let Some(profile) = Profile::read(name, &self.clouds, &*self.context.fs)? else { return Ok(None) };
        let [id, secret] = ["aws_access_key_id", "aws_secret_access_key"].map(|key| profile.get(key));
        let role = profile.get("role_arn");
        let source = profile.get("source_profile");
        let own = || static_keys(id, secret, profile.get("aws_session_token"));
        let has_own = !id.is_empty() && !secret.is_empty();

        if !profile.get("web_identity_token_file").is_empty() && !role.is_empty() {
            let session = profile.get("role_session_name");
            let file = profile.get("web_identity_token_file");
            return self.assume_by_token(role, session, file).await.map(Some);
        }
        if !role.is_empty() && !profile.get("mfa_serial").is_empty() {
            let keys = self.printed_keys(self.export_command(name)).await;
            let failed = |problem| failed(&format!("requires MFA, and `aws configure export-credentials` {problem}"));
            return keys.map(Some).map_err(failed);
        }

        let found = if !source.is_empty() && !role.is_empty() && source != name {
            if left == 0 {
                return Err(failed("has too long a chain of source profiles"));
            }
            let source = Box::pin(self.profile_keys(source, left - 1)).await?;
            source.ok_or_else(|| failed("has a source_profile without keys"))?
        } else if has_own {
            own()
        } else if !profile.get("credential_source").is_empty() {
            match profile.get("credential_source") {
                "Environment" => self.environment_keys().ok_or_else(|| failed("finds no keys in the environment"))?,
                "EcsContainer" | "Ec2InstanceMetadata" => self.keys_of_host().await?,
                _ => return Err(failed("has an unknown credential_source")),
            }
        } else if !profile.get("credential_process").is_empty() {
            let mut shell = Command::new("sh");
            shell.args(["-c", profile.get("credential_process")]);
            let keys = self.printed_keys(shell).await;
            keys.map_err(|problem| failed(&format!("has a credential_process that {problem}")))?
        } else if SIGN_IN_SETTINGS.iter().any(|key| !profile.get(key).is_empty()) {
            // The AWS CLI also assumes the profile's role.
            let keys = self.printed_keys(self.export_command(name)).await;
            let failed =
                |problem| failed(&format!("has single sign-on, and `aws configure export-credentials` {problem}"));
            return keys.map(Some).map_err(failed);
        } else {
            return Ok(None);
        };

        if role.is_empty() {
            return Ok(Some(found));
        }
        let external_id = profile.get("external_id");
        let session_name = profile.get("role_session_name");
        self.assume(&found, Role { arn: role, external_id, session_name, tags: Vec::new() }).await.map(Some)
    }

    /// Runs a program that prints credentials. The error is a phrase to append to the program's name.
    async fn printed_keys(&self, program: Command) -> Result<Keys, String> {
        let output = crate::credential_program::output_of(program).await?;
        let keys = given("a program", &String::from_utf8_lossy(&output)).map_err(|_| "prints no credentials")?;
        let expires_at = keys.expires_at.unwrap_or(self.context.clock.now_ms() + PRINTED_LIFETIME_MS);
        Ok(Keys { expires_at: Some(expires_at), ..keys })
    }

    /// Returns the AWS CLI command that exports a profile's credentials. The CLI holds the SSO tokens of the signed-in
    /// user.
    fn export_command(&self, profile: &str) -> Command {
        let mut aws = Command::new("aws");
        aws.args(["configure", "export-credentials", "--format", "process", "--profile", profile]);
        let variables = ["PATH", "HOME", "AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"];
        let variables = variables.map(|name| (name, self.clouds.variable(name)));
        aws.envs(variables.into_iter().filter(|(_, value)| !value.is_empty()));
        aws
    }

    /// Returns the credentials of the container, or else those of the instance.
    async fn keys_of_host(&self) -> Result<Keys, CloudError> {
        let variable = |name: &str| self.clouds.variable(name);
        let relative = variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
        let full = variable("AWS_CONTAINER_CREDENTIALS_FULL_URI");
        if !relative.is_empty() {
            return self.container_keys(&self.clouds.url(&format!("{CONTAINER_METADATA_URL}{relative}"))?).await;
        }

        if !full.is_empty() {
            let url = Url::parse(full).map_err(|_| CloudError::Url(full.to_owned()))?;
            let host = url.host_str().unwrap_or_default();
            if url.scheme() != "https" && !is_loopback(&url) && !PLAIN_HTTP_HOSTS.contains(&host) {
                return Err(CloudError::Credentials(format!(
                    "refusing to fetch AWS credentials without TLS from {host}"
                )));
            }
            return self.container_keys(&url).await;
        }

        let list = "/latest/meta-data/iam/security-credentials/";
        let none = |error: CloudError| {
            CloudError::Credentials(format!(
                "no AWS credentials found in the configuration, the environment, a profile or the instance metadata: {error}"
            ))
        };
        let metadata = self.instance_metadata().await.map_err(none)?;
        let role = metadata.get(list).await.map_err(none)?;
        let role = role.lines().next().unwrap_or_default().trim();
        given("AWS metadata", &metadata.get(&format!("{list}{role}")).await.map_err(none)?)
    }

    async fn container_keys(&self, url: &Url) -> Result<Keys, CloudError> {
        let mut request = TokenRequest::get(url).of_metadata();
        let file = self.clouds.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
        let token = if file.is_empty() {
            self.clouds.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN").to_owned()
        } else {
            self.read_token(file)?
        };
        if !token.is_empty() {
            request.headers.insert(AUTHORIZATION, secret_header(&token)?);
        }
        given("AWS container credentials", &self.near.request_token("AWS container credentials", request).await?)
    }

    fn read_token(&self, file: &str) -> Result<String, CloudError> {
        let read = read_text(&*self.context.fs, file.as_ref());
        let failed = |error| CloudError::Credentials(format!("unable to read the AWS token in {file}: {error}"));
        read.map(|text| text.trim().to_owned()).map_err(failed)
    }

    async fn assume(&self, keys: &Keys, role: Role<'_>) -> Result<Keys, CloudError> {
        let mut form = self.form("AssumeRole", role.arn, role.session_name);
        if !role.external_id.is_empty() {
            form.push(("ExternalId".into(), role.external_id.to_owned()));
        }
        for (number, (key, value)) in (1..).zip(role.tags) {
            form.push((format!("Tags.member.{number}.Key"), key));
            form.push((format!("Tags.member.{number}.Value"), value));
        }
        self.request_role(&form, Some(keys)).await
    }

    async fn assume_by_token(&self, role: &str, session_name: &str, file: &str) -> Result<Keys, CloudError> {
        let mut form = self.form("AssumeRoleWithWebIdentity", role, session_name);
        form.push(("WebIdentityToken".into(), self.read_token(file)?));
        self.request_role(&form, None).await
    }

    fn form(&self, action: &str, role: &str, session_name: &str) -> Vec<(String, String)> {
        let session_name = if session_name.is_empty() { &self.session_name } else { session_name };
        [("Action", action), ("Version", "2011-06-15"), ("RoleArn", role), ("RoleSessionName", session_name)]
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into()
    }

    fn sts_url(&self, region: &str) -> Result<Url, CloudError> {
        let (name, own) = match (self.clouds.variable("AWS_ENDPOINT_URL_STS"), &self.shared_endpoint) {
            ("", Some(shared)) => ("AWS_ENDPOINT_URL, which also applies to STS,", shared.as_str()),
            ("", None) => {
                // In GovCloud, the regular endpoint of STS is the one for FIPS.
                let is_fips =
                    (self.identity.use_fips_sts_endpoint || self.uses_fips()) && !region.starts_with("us-gov-");
                return self.clouds.url(&endpoint(if is_fips { "sts-fips" } else { "sts" }, region));
            }
            (own, _) => ("AWS_ENDPOINT_URL_STS", own),
        };
        let url = Url::parse(own).map_err(|_| CloudError::Url(own.to_owned()))?;
        if url.scheme() != "https" && !is_loopback(&url) && !is_true(self.clouds.variable("AWS_ALLOW_HTTP")) {
            return Err(CloudError::Credentials(format!("{name} must be an https URL, unless AWS_ALLOW_HTTP is true")));
        }
        self.clouds.url(own)
    }

    /// Returns whether the environment or the profile asks for endpoints that comply with FIPS 140.
    fn uses_fips(&self) -> bool {
        match self.clouds.variable("AWS_USE_FIPS_ENDPOINT") {
            "" => {
                let profile = Profile::read(self.profile_name(), &self.clouds, &*self.context.fs);
                profile.ok().flatten().is_some_and(|profile| is_true(profile.get("use_fips_endpoint")))
            }
            value => is_true(value),
        }
    }

    async fn request_role(&self, form: &[(String, String)], keys: Option<&Keys>) -> Result<Keys, CloudError> {
        let region = self.region().await?;
        let url = self.sts_url(&region)?;
        let mut request = TokenRequest::form(&url, form.iter().map(|(key, value)| (&**key, &**value)));
        if let Some(keys) = keys {
            let scope = Scope { region: &region, service: "sts", at: self.context.clock.now_ms() };
            let body: Bytes = request.body.clone();
            sign(&Method::POST, &url, &body, &mut request.headers, keys, scope)?;
        }
        let response = self.client.request_token("AWS STS", request).await?;
        let field = |name: &str| response.split(&format!("<{name}>")).nth(1)?.split('<').next();
        let found = || {
            let expires_at = DateTime::parse_from_rfc3339(field("Expiration")?).ok()?.timestamp_millis();
            let found = static_keys(field("AccessKeyId")?, field("SecretAccessKey")?, field("SessionToken")?);
            Some(Keys { expires_at: Some(expires_at), ..found })
        };
        found().ok_or_else(|| CloudError::Broken { issuer: "AWS STS", problem: "no credentials found".into() })
    }
}

/// Returns credentials that do not expire.
fn static_keys(id: &str, secret: &str, token: &str) -> Keys {
    Keys { id: id.to_owned(), secret: Secret::new(secret), token: Secret::new(token), expires_at: None }
}

fn given(issuer: &'static str, text: &str) -> Result<Keys, CloudError> {
    // The parser's error is discarded because it could quote a key.
    let broken = || CloudError::Broken { issuer, problem: "no credentials found".into() };
    let given: IssuedKeys = serde_json::from_str(text).map_err(|_| broken())?;
    let end = given.expiration.as_deref().map(DateTime::parse_from_rfc3339).transpose().map_err(|_| broken())?;
    let token = given.token.unwrap_or_default();
    let expires_at = end.map(|end| end.timestamp_millis());
    Ok(Keys { id: given.access_key_id, secret: given.secret_access_key, token, expires_at })
}
