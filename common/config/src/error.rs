//! Configuration errors and their positions. The messages match those of Prometheus where it has an equivalent, and
//! never contain secrets.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use pharos_model::redact;
use pharos_yaml::unseen;

/// A validation error. The message is addressed to the author of the configuration file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Invalid(String);

impl Invalid {
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }
}

/// Returns an error with the message `text` if `when` is true.
pub fn refuse(when: bool, text: impl Into<String>) -> Result<(), Invalid> {
    if when { Err(Invalid::new(text)) } else { Ok(()) }
}

/// The reason why a configuration could not be loaded.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("open {}: {source}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("parsing YAML file {}: {at}", path.display())]
    Parse { path: PathBuf, at: ParseError },
    #[error("parsing YAML file {}: {invalid}", path.display())]
    Invalid { path: PathBuf, invalid: Invalid },
    #[error("error retrieving {what} for {pattern:?}: {source}")]
    Glob { what: &'static str, pattern: String, source: io::Error },
}

/// A longer line is not shown. A whole list of targets in JSON is often one line.
const EXCERPT_BYTES_MAX: usize = 4 << 10;

/// An error at a position in a YAML document. The offending line is printed below the message, with secrets masked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParseError {
    /// The 1-based line and column, or `None` if the parser reported no position.
    pub position: Option<(usize, usize)>,
    pub message: String,
    /// The offending line of the file, with secrets masked. Empty if there is no position, or the line is too long.
    pub excerpt: String,
}

impl ParseError {
    /// Creates an error with an excerpt from `text`, and adds a hint if the line has a problem that is easy to
    /// overlook.
    pub fn new(position: Option<(usize, usize)>, mut message: String, text: &str) -> Self {
        if let Some(hint) = position.and_then(|(line, _)| unseen::hint(text, line)) {
            message = format!("{message} ({hint})");
        }
        let excerpt = position.map(|(line, _)| masked_line(text, line)).unwrap_or_default();
        Self { position, message: redact::urls_in(&message).into_owned(), excerpt }
    }
}

impl fmt::Display for ParseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some((line, column)) = self.position else { return f.write_str(&self.message) };
        write!(f, "line {line}, column {column}: {}", self.message)?;
        if column > EXCERPT_BYTES_MAX {
            return Ok(());
        }

        let number = line.to_string();
        write!(f, "\n  {number} | {}", self.excerpt)?;
        write!(f, "\n  {:pad$} | {:column$}^", "", "", pad = number.len(), column = column.saturating_sub(1))
    }
}

impl std::error::Error for ParseError {}

/// The keys whose value is or contains a secret.
const SECRET_KEYS: [&str; 19] = [
    "access_key",
    "application_credential_secret",
    "application_secret",
    "auth_token",
    "bearer_token",
    "certificate_password",
    "client_certificate_key",
    "client_secret",
    "consumer_key",
    "credentials",
    "key",
    "key_passphrase",
    "password",
    "private_key",
    "proxy_connect_header",
    "secret_key",
    "secrets",
    "service_account_key",
    "token",
];
/// The sections that contain a secret. A scalar in place of such a section is most likely the secret itself.
const SECRET_SECTIONS: [&str; 3] = ["authorization", "basic_auth", "oauth2"];
/// The placeholder that is shown instead of a secret.
pub const MASK: &str = "<secret>";

/// Returns whether the value of this key is masked wherever it is shown.
pub fn is_secret_key(key: &str) -> bool {
    SECRET_KEYS.contains(&key)
}

/// Returns one line of `text`. Masks the values of secret keys, credentials in URLs, and lines that continue a secret.
fn masked_line(text: &str, line: usize) -> String {
    let lines: Vec<&str> = text.lines().take(line).collect();
    let Some(shown) = line.checked_sub(1).and_then(|i| lines.get(i)) else { return String::new() };
    if shown.len() > EXCERPT_BYTES_MAX {
        return String::new();
    }
    if is_within_secret(&lines[..line - 1], shown) {
        return format!("{}{MASK}", " ".repeat(indent_of(shown)));
    }
    match secret_from(shown) {
        Some(at) => format!("{} {MASK}", redact::urls_in(&shown[..at])),
        None => without_url_password(&redact::urls_in(shown)),
    }
}

fn indent_of(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

/// Returns whether the line is nested under a secret key. A list item may have the same indentation as its key.
fn is_within_secret(above: &[&str], shown: &str) -> bool {
    let reach = |line: &str| indent_of(line) + usize::from(line.trim_start().starts_with("- "));
    let mut inside = reach(shown);
    let is_plain = !is_mapping_line(shown);
    above.iter().rev().filter(|line| !line.trim().is_empty()).any(|line| {
        let is_parent = indent_of(line) < inside;
        if is_parent {
            inside = reach(line).min(inside);
        }
        is_parent && (secret_from(line).is_some() || (is_plain && section_from(line).is_some()))
    })
}

/// Returns whether the line looks like a mapping key rather than a value on a line of its own.
fn is_mapping_line(line: &str) -> bool {
    line.trim().split_once(':').is_some_and(|(key, rest)| {
        let is_key = |c: char| c.is_ascii_alphanumeric() || "_-\"' {".contains(c);
        (rest.is_empty() || rest.starts_with(' ')) && !key.trim().contains(' ') && key.chars().all(is_key)
    })
}

/// Returns the line with the password masked in every `scheme://user:password@host`.
fn without_url_password(line: &str) -> String {
    let Some((before, rest)) = line.split_once("://") else { return line.to_owned() };
    let end = rest.find(['/', ' ', '"', '\'', ',']).unwrap_or(rest.len());
    let (authority, tail) = rest.split_at(end);
    let shown = match authority.rsplit_once('@') {
        Some((user, host)) => format!("{}:{MASK}@{host}", user.split(':').next().unwrap_or_default()),
        None => authority.to_owned(),
    };
    format!("{before}://{shown}{}", without_url_password(tail))
}

/// Returns the offset in the line of a secret key's value, or of a scalar in place of a section that contains a secret.
fn secret_from(line: &str) -> Option<usize> {
    let is_plain = |at: &usize| !matches!(line[*at..].trim_start().chars().next(), None | Some('{' | '#' | '&' | '*'));
    value_of(line, is_named_like_secret).or_else(|| section_from(line).filter(is_plain))
}

/// Also matches the names of headers and parameters, such as `X-Api-Key` and `access_token`.
fn is_named_like_secret(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    is_secret_key(&key) || ["key", "token", "secret", "password", "cookie"].iter().any(|end| key.ends_with(end))
}

/// Returns the offset in the line of the value of a section that contains a secret.
fn section_from(line: &str) -> Option<usize> {
    value_of(line, |key| SECRET_SECTIONS.contains(&key.to_ascii_lowercase().as_str()))
}

fn value_of(line: &str, is_wanted: impl Fn(&str) -> bool) -> Option<usize> {
    line.match_indices(':').map(|(at, _)| at).find_map(|at| {
        let key = line[..at].rsplit([' ', '{', ',', '-', '\t']).next()?.trim_matches(['"', '\'']);
        is_wanted(key).then_some(at + 1)
    })
}

/// Formats an error as `path: error`, as Prometheus does for errors in included files.
pub fn in_file(path: &Path, error: impl fmt::Display) -> Invalid {
    Invalid::new(format!("{:?}: {error}", path.display().to_string()))
}

#[cfg(test)]
mod tests {
    use super::masked_line;

    #[test]
    fn excerpts_never_show_a_secret() {
        let text = "a:\n  basic_auth: {username: u, password: hunter2, x: 1}\n  credentials: |\n    hunter2\n    more\n  \"password\": hunter2\n  password_file: f\n  url: http://u:hunter2@h/p";
        assert_eq!(masked_line(text, 2), "  basic_auth: {username: u, password: <secret>");
        assert_eq!(masked_line(text, 4), "    <secret>");
        assert_eq!(masked_line(text, 5), "    <secret>");
        assert_eq!(masked_line(text, 6), "  \"password\": <secret>");
        assert_eq!(masked_line(text, 7), "  password_file: f");
        assert_eq!(masked_line(text, 8), "  url: http://u:<secret>@h/p");
    }

    #[test]
    fn a_plain_value_in_place_of_a_section_is_taken_for_its_secret() {
        for (text, shown) in [
            ("  authorization: Bearer hunter2", "  authorization: <secret>"),
            ("- {basic_auth: 'u:hunter2'}", "- {basic_auth: <secret>"),
            ("oauth2: |\n  id: hunter2", "  <secret>"),
            ("authorization:\n  Bearer hunter2", "  <secret>"),
            ("authorization: {typ: Basic}", "authorization: {typ: Basic}"),
            ("authorization: # how", "authorization: # how"),
            ("basic_auth:\n  usernam: u", "  usernam: u"),
        ] {
            assert_eq!(masked_line(text, text.lines().count()), shown, "{text}");
        }
    }
}
