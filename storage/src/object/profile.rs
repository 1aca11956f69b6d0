//! Reads an AWS profile from `~/.aws/config` and `~/.aws/credentials`, as the standard AWS tools do.
//!
//! Static keys are read directly. For any other profile (`credential_process`, single sign-on, roles) a command
//! provides the keys. If the profile names no command, the AWS CLI is used, because it has the tokens of the signed-in
//! user.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;
use pharos_http_client::credential_program;
use serde::Deserialize;
use tokio::process::Command;
use tokio::time::Instant;

/// How long keys from a command are cached. The command returns no keys that expire sooner.
const KEYS_AGE_MAX: Duration = Duration::from_secs(300);
/// Environment variables that provide credentials in another way. They take precedence over a profile.
const OTHER_SOURCES: [&str; 5] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
];

/// The reason why a profile cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ProfileError {
    #[error("{}", .path.display())]
    File { path: PathBuf, source: io::Error },
    #[error("AWS_PROFILE names `{name}`, which is neither in {} nor in {}", .config.display(), .credentials.display())]
    Unknown { name: String, config: PathBuf, credentials: PathBuf },
    #[error(
        "no credentials: AWS_EC2_METADATA_DISABLED is set, and there is neither AWS_ACCESS_KEY_ID with AWS_SECRET_ACCESS_KEY nor a profile \
         with credentials"
    )]
    NoCredentials,
}

/// The settings of a profile that Pharos uses.
#[derive(Debug, Default)]
pub(super) struct Profile {
    pub region: Option<String>,
    pub endpoint: Option<String>,
    pub credentials: Option<Credentials>,
}

#[derive(Debug)]
pub(super) enum Credentials {
    Keys { id: String, secret: String, token: Option<String> },
    Command(CredentialCommand),
}

/// Reads the profile that `AWS_PROFILE` names, or else the `default` profile if it exists.
pub(super) fn read(environment: &BTreeMap<String, String>) -> Result<Profile, ProfileError> {
    let named = ["AWS_PROFILE", "AWS_DEFAULT_PROFILE"].iter().find_map(|name| environment.get(*name));
    let name = named.map_or("default", String::as_str);
    let path = |variable, file| {
        let home = || environment.get("HOME").map(|home| PathBuf::from(home).join(".aws").join(file));
        environment.get(variable).map(PathBuf::from).or_else(home).unwrap_or_default()
    };
    let (config, credentials) = (path("AWS_CONFIG_FILE", "config"), path("AWS_SHARED_CREDENTIALS_FILE", "credentials"));
    let read_file = |path| read_file(path, named.is_some());
    let section = if name == "default" { name.to_owned() } else { format!("profile {name}") };
    let in_config = section_of(&read_file(&config)?, &section);
    let in_credentials = section_of(&read_file(&credentials)?, name);
    if in_config.is_none() && in_credentials.is_none() && named.is_some() {
        return Err(ProfileError::Unknown { name: name.to_owned(), config, credentials });
    }
    let mut fields = in_config.unwrap_or_default();
    fields.extend(in_credentials.unwrap_or_default());
    let is_known = OTHER_SOURCES.iter().any(|name| environment.contains_key(*name));
    let found = if is_known { None } else { credentials_of(&fields, name) };
    let is_true = |name| environment.get(name).is_some_and(|value: &String| value.eq_ignore_ascii_case("true"));
    if !is_known && found.is_none() && is_true("AWS_EC2_METADATA_DISABLED") && !is_true("AWS_SKIP_SIGNATURE") {
        return Err(ProfileError::NoCredentials);
    }
    Ok(Profile { region: fields.remove("region"), endpoint: fields.remove("endpoint_url"), credentials: found })
}

/// Reads a profile file, treating a missing file as empty. A file without read permission is also treated as empty
/// unless a profile was requested, because a service often has no access to its user's home directory.
fn read_file(path: &PathBuf, is_asked_for: bool) -> Result<String, ProfileError> {
    match std::fs::read_to_string(path) {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
            Ok(String::new())
        }
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied && !is_asked_for => Ok(String::new()),
        read => read.map_err(|source| ProfileError::File { path: path.clone(), source }),
    }
}

/// Returns the fields of a section. Indented lines are skipped: they are nested under fields that Pharos does not use.
fn section_of(text: &str, name: &str) -> Option<BTreeMap<String, String>> {
    let mut fields = None;
    let mut is_inside = false;
    for line in text.lines().filter(|line| !line.starts_with(['#', ';', ' ', '\t'])) {
        if let Some(section) = line.trim_end().strip_prefix('[').and_then(|line| line.split(']').next()) {
            is_inside = section.split_whitespace().eq(name.split_whitespace());
            if is_inside {
                fields.get_or_insert_with(BTreeMap::new);
            }
        } else if let Some((key, value)) = line.split_once('=').filter(|_| is_inside) {
            let (key, value) = (key.trim().to_ascii_lowercase(), value.trim().to_owned());
            fields.get_or_insert_with(BTreeMap::new).insert(key, value);
        }
    }
    fields
}

fn credentials_of(fields: &BTreeMap<String, String>, name: &str) -> Option<Credentials> {
    let field = |name: &str| fields.get(name).cloned();
    if let (Some(id), Some(secret)) = (field("aws_access_key_id"), field("aws_secret_access_key"))
        && !fields.contains_key("role_arn")
    {
        return Some(Credentials::Keys { id, secret, token: field("aws_session_token") });
    }
    let exported = || {
        let is_signed_in = ["sso_session", "sso_start_url", "role_arn"].iter().any(|name| fields.contains_key(*name));
        let quoted = name.replace('\'', r"'\''");
        is_signed_in.then(|| format!("aws configure export-credentials --format process --profile '{quoted}'"))
    };
    let command = field("credential_process").or_else(exported)?;
    Some(Credentials::Command(CredentialCommand { command, kept: tokio::sync::Mutex::default() }))
}

/// A command that prints credentials, as `credential_process` defines it.
#[derive(Debug)]
pub(super) struct CredentialCommand {
    command: String,
    kept: tokio::sync::Mutex<Option<(Instant, Arc<AwsCredential>)>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Printed {
    access_key_id: String,
    secret_access_key: String,
    session_token: Option<String>,
}

impl CredentialCommand {
    async fn run(&self) -> Result<AwsCredential, String> {
        let mut command = Command::new("sh");
        command.args(["-c", &self.command]);
        let output = credential_program::output_of(command).await?;
        // The output contains secrets, so keep it out of the error message.
        let printed: Printed =
            serde_json::from_slice(&output).map_err(|_| "its output has no credentials".to_owned())?;
        let Printed { access_key_id: key_id, secret_access_key: secret_key, session_token: token } = printed;
        Ok(AwsCredential { key_id, secret_key, token })
    }
}

#[async_trait]
impl CredentialProvider for CredentialCommand {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let mut kept = self.kept.lock().await;
        if let Some((since, credential)) = &*kept
            && since.elapsed() < KEYS_AGE_MAX
        {
            return Ok(Arc::clone(credential));
        }
        let credential = self.run().await.map_err(|reason| object_store::Error::Generic {
            store: "S3",
            source: format!("credentials by `{}`: {reason}", self.command).into(),
        })?;
        let credential = Arc::new(credential);
        *kept = Some((Instant::now(), Arc::clone(&credential)));
        Ok(credential)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_with(config: &str, credentials: &str, variables: &[(&str, &str)]) -> Result<Profile, ProfileError> {
        let home = tempfile::tempdir().unwrap();
        std::fs::create_dir(home.path().join(".aws")).unwrap();
        std::fs::write(home.path().join(".aws/config"), config).unwrap();
        std::fs::write(home.path().join(".aws/credentials"), credentials).unwrap();
        let home = ("HOME", home.path().to_str().unwrap());
        let variables = variables.iter().chain([&home, &("AWS_EC2_METADATA_DISABLED", "true")]);
        read(&variables.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect())
    }

    const CONFIG: &str = "[default]\nregion = eu-west-1\ns3 =\n  region = nested\n\n[profile  work] # ours\nregion=eu-central-1\n\
                          endpoint_url = http://127.0.0.1:9\nsso_session = us\n[sso-session us]\nregion = us-east-1\n";
    const KEYS: &str = "[default]\naws_access_key_id = id\naws_secret_access_key = a=b/c\n; [work]\n";

    #[test]
    fn a_profile_gives_region_endpoint_and_keys() {
        let default = read_with(CONFIG, KEYS, &[]).unwrap();
        assert_eq!(default.region.as_deref(), Some("eu-west-1"));
        let Some(Credentials::Keys { id, secret, token: None }) = default.credentials else { panic!("{default:?}") };
        assert_eq!((id.as_str(), secret.as_str()), ("id", "a=b/c"));

        let work = read_with(CONFIG, KEYS, &[("AWS_PROFILE", "work")]).unwrap();
        assert_eq!(
            (work.region.as_deref(), work.endpoint.as_deref()),
            (Some("eu-central-1"), Some("http://127.0.0.1:9"))
        );
        let Some(Credentials::Command(command)) = work.credentials else { panic!("{work:?}") };
        assert_eq!(command.command, "aws configure export-credentials --format process --profile 'work'");

        let other = read_with(CONFIG, KEYS, &[("AWS_ACCESS_KEY_ID", "x"), ("AWS_SECRET_ACCESS_KEY", "y")]).unwrap();
        assert!(other.credentials.is_none(), "the variables win");
        let unknown = read_with(CONFIG, KEYS, &[("AWS_PROFILE", "wrok")]).unwrap_err().to_string();
        assert!(unknown.starts_with("AWS_PROFILE names `wrok`"), "{unknown}");
        assert!(matches!(read_with("", "", &[]), Err(ProfileError::NoCredentials)));
    }

    #[tokio::test]
    async fn a_command_gives_the_keys_and_its_failure_is_told() {
        let command = |text: &str| CredentialCommand { command: text.to_owned(), kept: tokio::sync::Mutex::default() };
        let printed = r#"echo '{"Version":1,"AccessKeyId":"a","SecretAccessKey":"b","SessionToken":"c"}'"#;
        let keys = command(printed).get_credential().await.unwrap();
        assert_eq!((keys.key_id.as_str(), keys.secret_key.as_str(), keys.token.as_deref()), ("a", "b", Some("c")));
        let error = command("echo 'sign in first' >&2; exit 3").get_credential().await.unwrap_err().to_string();
        assert!(error.contains("sign in first"), "{error}");
        let error = command("echo secret").get_credential().await.unwrap_err().to_string();
        assert!(error.ends_with("its output has no credentials"), "{error}");
        tokio::time::pause();
        let slow = command("sleep 600; echo");
        let error = slow.get_credential().await.unwrap_err().to_string();
        assert!(error.ends_with("does not exit within 60 s"), "{error}");
    }
}
