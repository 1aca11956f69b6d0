//! An early check that the files which receivers refer to, such as secret files, are readable. The files themselves are
//! read for each notification.

use std::path::Path;

use pharos_fs::{ConfigFiles, read_text};

use super::Config;
use super::print::{ToYamlValue, YamlValue};

/// Keys whose nested keys are chosen by the user, so that a `_file` suffix there has no meaning.
pub(crate) const FREE_FORM_KEYS: [&str; 8] =
    ["payload", "details", "fields", "headers", "attributes", "custom_fields", "props", "labels"];

impl Config {
    /// Returns a warning for each referenced file that cannot currently be read.
    pub fn unreadable_files(&self, fs: &dyn ConfigFiles) -> Vec<String> {
        let mut warnings = Vec::new();
        for receiver in &self.receivers {
            let mut files = Vec::new();
            find("", &receiver.to_yaml_value(), &mut files);
            for (key, file) in files {
                if let Err(error) = read_text(fs, Path::new(&file)) {
                    let name = &receiver.name;
                    warnings.push(format!(
                        "receiver {name:?}: {key} {file}: {error}; its notifications will fail until the file is readable"
                    ));
                }
            }
        }
        warnings
    }
}

/// Collects the key and path of every `*_file` setting below `value`.
fn find(key: &str, value: &YamlValue, found: &mut Vec<(String, String)>) {
    match value {
        YamlValue::Map(keys) => {
            keys.iter()
                .filter(|(key, _)| !FREE_FORM_KEYS.contains(&key.as_str()))
                .for_each(|(key, value)| find(key, value, found));
        }
        YamlValue::List(items) => items.iter().for_each(|item| find(key, item, found)),
        YamlValue::Text(path) if key.ends_with("_file") && !path.is_empty() => {
            found.push((key.to_owned(), path.clone()))
        }
        YamlValue::Text(_) | YamlValue::Plain(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use pharos_fs::InMemory;

    use super::*;
    use crate::matcher::Grammar;

    #[test]
    fn files_that_are_missing_are_named_with_their_receiver() {
        let text = "route: {receiver: a}\nreceivers:\n- name: a\n  slack_configs: [{api_url_file: url, channel: c}]\n  webhook_configs:\n  - {url_file: /there}\n  \
                    - {url: 'http://x', http_config: {basic_auth: {username: u, password_file: pw}}, payload: {my_file: x}}\n";
        let config = Config::parse(text, Path::new("/etc/am"), Grammar::Either).unwrap();
        let warnings = config.unreadable_files(&InMemory::new([("/there", "http://y")]));
        let mut named: Vec<_> = warnings.iter().filter_map(|warning| warning.split(": ").nth(1)).collect();
        named.sort_unstable();
        assert_eq!(named, ["api_url_file url", "password_file /etc/am/pw"]);
    }
}
