//! The client file, which `pharos server --init` writes and all commands read. It has a line with the `url` of a node,
//! and the settings of `--http.config.file`.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use pharos_authority::write_private;

pub(crate) const PATH_VARIABLE: &str = "PHAROS_CLIENT_FILE";
const URL_KEY: &str = "url:";

pub(crate) struct ClientFile {
    pub path: PathBuf,
    pub url: Option<String>,
    /// The text without the line of the URL.
    pub settings: String,
}

/// Returns `None` if the user has no client file.
pub(crate) fn read() -> anyhow::Result<Option<ClientFile>> {
    let Some(path) = path() else { return Ok(None) };
    let text = match fs::read_to_string(&path) {
        Ok(text) => text,
        // A service may run with the home directory of another user, or with none.
        Err(error) if is_absent(error.kind()) && variable(PATH_VARIABLE).is_none() => return Ok(None),
        Err(error) => return Err(error).with_context(|| format!("client file {}", path.display())),
    };

    let url = text.lines().find_map(|line| line.strip_prefix(URL_KEY));
    let url = url.map(|url| url.trim().trim_matches(['"', '\'']).to_owned());
    // An empty line keeps the numbers of the others right in errors.
    let settings = Vec::from_iter(text.lines().map(|line| if line.starts_with(URL_KEY) { "" } else { line }));
    Ok(Some(ClientFile { path, url, settings: settings.join("\n") + "\n" }))
}

fn is_absent(kind: ErrorKind) -> bool {
    matches!(kind, ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::PermissionDenied)
}

/// Returns the text of a client file. It refers to no other file, so that it can be copied to another machine.
pub(crate) fn text(url: &str, token: &str, authority: &str) -> String {
    let authority = authority.trim_end().replace('\n', "\n    ");
    format!("{URL_KEY} {url}\nauthorization:\n  credentials: {token}\ntls_config:\n  ca: |\n    {authority}\n")
}

/// Makes `text` the user's client file, and returns its path. The file of another cluster gets the suffix `.previous`.
/// One with the same token stays, unless `replaces_own` is set.
pub(crate) fn install(text: &str, token: &str, replaces_own: bool) -> anyhow::Result<PathBuf> {
    let path = path().context("HOME is not set")?;
    match fs::read_to_string(&path) {
        Ok(old) if !old.contains(token) => write_private(&path.with_added_extension("previous"), &old)?,
        Ok(_) if !replaces_own => return Ok(path),
        Ok(_) => {}
        Err(error) if error.kind() == ErrorKind::NotFound => {
            fs::create_dir_all(path.parent().unwrap_or(Path::new("")))?;
        }
        Err(error) => return Err(error.into()),
    }
    write_private(&path, text)?;
    Ok(path)
}

fn path() -> Option<PathBuf> {
    let config_home = || variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")));
    variable(PATH_VARIABLE).or_else(|| Some(config_home()?.join("pharos/client.yml")))
}

fn variable(name: &str) -> Option<PathBuf> {
    std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}
