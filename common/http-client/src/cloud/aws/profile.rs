//! AWS profiles, which are the sections of `~/.aws/credentials` and `~/.aws/config`.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use pharos_fs::{ConfigFiles, read_text};

use super::super::{CloudError, Clouds};

const DEFAULT: &str = "default";

/// The settings of one profile. An absent key reads as an empty string.
#[derive(Clone, Default, PartialEq)]
pub struct Profile(BTreeMap<String, String>);

impl fmt::Debug for Profile {
    /// Omits the values, which include secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl Profile {
    /// Reads the profile that the environment selects. Only the default profile may be missing.
    pub fn selected(clouds: &Clouds, fs: &dyn ConfigFiles) -> Result<Self, CloudError> {
        let name = Self::selected_name(clouds);
        match Self::read(name, clouds, fs)? {
            None if name != DEFAULT => {
                let [config, credentials] = paths(clouds).map(|path| path.display().to_string());
                let problem = format!("AWS_PROFILE names `{name}`, which is neither in {config} nor in {credentials}");
                Err(CloudError::Credentials(problem))
            }
            profile => Ok(profile.unwrap_or_default()),
        }
    }

    pub(super) fn selected_name(clouds: &Clouds) -> &str {
        match clouds.first_variable(&["AWS_PROFILE", "AWS_DEFAULT_PROFILE"]) {
            "" => DEFAULT,
            name => name,
        }
    }

    /// Reads a profile from both files, or returns `None` if neither has it. If both files set a key, `credentials`
    /// takes precedence.
    pub(super) fn read(name: &str, clouds: &Clouds, fs: &dyn ConfigFiles) -> Result<Option<Self>, CloudError> {
        let section = if name == DEFAULT { name.to_owned() } else { format!("profile {name}") };
        let [config, credentials] = paths(clouds).map(|path| read_file(&path, name, fs));
        let config = section_of(&config?, &section);
        let credentials = section_of(&credentials?, name);
        if config.is_none() && credentials.is_none() {
            return Ok(None);
        }
        let mut keys = config.unwrap_or_default();
        keys.extend(credentials.unwrap_or_default());
        Ok(Some(Self(keys)))
    }

    pub fn get(&self, key: &str) -> &str {
        self.0.get(key).map(String::as_str).unwrap_or_default()
    }
}

/// Returns the paths of the configuration file and the credentials file.
fn paths(clouds: &Clouds) -> [PathBuf; 2] {
    [path(clouds, "AWS_CONFIG_FILE", "config"), path(clouds, "AWS_SHARED_CREDENTIALS_FILE", "credentials")]
}

fn path(clouds: &Clouds, variable: &str, name: &str) -> PathBuf {
    match (clouds.variable(variable), clouds.variable("HOME")) {
        ("", "") => PathBuf::new(),
        ("", home) => Path::new(home).join(".aws").join(name),
        (own, _) => own.into(),
    }
}

/// Reads a file, or returns an empty text if it is missing. For the default profile, a file without read permission
/// counts as missing, because a service often has no access to its user's home directory.
fn read_file(path: &Path, profile: &str, fs: &dyn ConfigFiles) -> Result<String, CloudError> {
    if path.as_os_str().is_empty() {
        return Ok(String::new());
    }
    read_text(fs, path).or_else(|error| match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => Ok(String::new()),
        io::ErrorKind::PermissionDenied if profile == DEFAULT => Ok(String::new()),
        _ => Err(CloudError::Credentials(format!("unable to read {}: {error}", path.display()))),
    })
}

fn section_of(text: &str, section: &str) -> Option<BTreeMap<String, String>> {
    let mut found = None;
    let mut is_inside = false;
    for line in text.lines().filter(|line| !line.trim_start().starts_with(['#', ';'])) {
        if let Some(name) = line.trim().strip_prefix('[').and_then(|line| line.split(']').next()) {
            is_inside = name.split_whitespace().eq(section.split_whitespace());
            found = found.or(is_inside.then(BTreeMap::new));
        } else if let Some((key, value)) = line.split_once('=').filter(|_| is_inside && !line.starts_with([' ', '\t']))
        {
            // Indented lines were skipped above, because they are sub-keys of a nested setting.
            let keys = found.get_or_insert_default();
            keys.insert(key.trim().to_ascii_lowercase(), value.trim().to_owned());
        }
    }
    found
}
