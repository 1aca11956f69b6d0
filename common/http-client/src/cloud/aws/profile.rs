//! AWS profiles, which are the sections of `~/.aws/credentials` and `~/.aws/config`.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use pharos_fs::{ConfigFiles, read_text};

use super::super::{CloudError, Clouds};

/// The settings of one profile. An absent key reads as an empty string.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Profile(BTreeMap<String, String>);

impl Profile {
    /// Reads a profile from both files, or returns `None` if neither has it. If both files set a key, `credentials`
    /// takes precedence.
    pub(super) fn read(name: &str, clouds: &Clouds, fs: &dyn ConfigFiles) -> Result<Option<Self>, CloudError> {
        let section = if name == "default" { name.to_owned() } else { format!("profile {name}") };
        let config = section_of(&path(clouds, "AWS_CONFIG_FILE", "config"), &section, fs)?;
        let credentials = section_of(&path(clouds, "AWS_SHARED_CREDENTIALS_FILE", "credentials"), name, fs)?;
        if config.is_none() && credentials.is_none() {
            return Ok(None);
        }
        let mut keys = config.unwrap_or_default();
        keys.extend(credentials.unwrap_or_default());
        Ok(Some(Self(keys)))
    }

    pub(super) fn get(&self, key: &str) -> &str {
        self.0.get(key).map(String::as_str).unwrap_or_default()
    }
}

fn path(clouds: &Clouds, variable: &str, name: &str) -> PathBuf {
    match (clouds.variable(variable), clouds.variable("HOME")) {
        ("", "") => PathBuf::new(),
        ("", home) => Path::new(home).join(".aws").join(name),
        (own, _) => own.into(),
    }
}

fn section_of(
    path: &Path,
    section: &str,
    fs: &dyn ConfigFiles,
) -> Result<Option<BTreeMap<String, String>>, CloudError> {
    if path.as_os_str().is_empty() {
        return Ok(None);
    }
    let text = match read_text(fs, path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read.map_err(|error| CloudError::Credentials(format!("unable to read {}: {error}", path.display())))?,
    };
    let (mut found, mut is_inside) = (None, false);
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
    Ok(found)
}
