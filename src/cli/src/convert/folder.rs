//! The output directory of `pharos convert`. Each file is replaced atomically, so a server never reads a partial file.

use std::io;
use std::path::{Path, PathBuf};

use pharos_operator::convert::Converted;

/// The first line of every generated file. Files without it were not generated here and are never deleted.
const MARK: &str = "# Made by `pharos convert`: changes get lost.\n";

pub(super) struct Folder {
    path: PathBuf,
}

impl Folder {
    pub(super) fn new(path: &Path) -> Self {
        Self { path: path.to_owned() }
    }

    /// Returns whether an earlier run has left jobs or rules.
    pub(super) fn has_content(&self) -> bool {
        std::fs::read_to_string(self.path.join("scrape_configs.yml")).is_ok_and(|text| has_jobs(&text))
            || std::fs::read_dir(self.path.join("rules")).is_ok_and(|mut files| files.next().is_some())
    }

    pub(super) fn would_be_emptied_by(&self, converted: &Converted) -> bool {
        converted.rule_files.is_empty() && !has_jobs(&converted.scrape_configs) && self.has_content()
    }

    /// Writes the converted files and deletes stale generated ones. Returns the number of files that changed.
    pub(super) fn write(&self, converted: &Converted) -> io::Result<usize> {
        let rules = self.path.join("rules");
        std::fs::create_dir_all(&rules)?;

        let mut changes = 0;
        for (name, text) in &converted.rule_files {
            changes += usize::from(replace(&rules.join(name), text)?);
        }

        for entry in std::fs::read_dir(&rules)? {
            let path = entry?.path();
            let is_wanted =
                path.file_name().is_some_and(|name| converted.rule_files.contains_key(&*name.to_string_lossy()));
            if !is_wanted && std::fs::read(&path).is_ok_and(|text| text.starts_with(MARK.as_bytes())) {
                std::fs::remove_file(&path)?;
                changes += 1;
            }
        }

        // Write this file last, so that a process that waits for it also finds the rules.
        changes += usize::from(replace(&self.path.join("scrape_configs.yml"), &converted.scrape_configs)?);
        Ok(changes)
    }
}

fn has_jobs(scrape_configs: &str) -> bool {
    scrape_configs.contains("job_name")
}

/// Replaces the file if its content differs, and returns whether it did.
fn replace(path: &Path, text: &str) -> io::Result<bool> {
    let text = format!("{MARK}{text}");
    if std::fs::read(path).is_ok_and(|known| known == text.as_bytes()) {
        return Ok(false);
    }
    // The temporary file has a different extension so that no rule file pattern matches it.
    let new = path.with_extension("new");
    std::fs::write(&new, text)?;
    std::fs::rename(&new, path)?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_files_of_deleted_objects_are_removed() {
        let folder = tempfile::tempdir().unwrap();
        let of = |names: &[&str]| Converted {
            rule_files: names.iter().map(|name| (format!("{name}.yaml"), "groups: []\n".to_owned())).collect(),
            ..Converted::default()
        };
        let rules = folder.path().join("rules");
        let names = || {
            let names =
                std::fs::read_dir(&rules).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
            let mut names: Vec<String> = names.collect();
            names.sort();
            names
        };
        let made = Folder::new(folder.path());
        assert_eq!(made.write(&of(&["a", "b"])).unwrap(), 3);
        std::fs::write(rules.join("mine.yaml"), "groups: []\n").unwrap();
        assert_eq!(made.write(&of(&["b", "c"])).unwrap(), 2);
        assert_eq!(names(), ["b.yaml", "c.yaml", "mine.yaml"]);
        assert_eq!(made.write(&of(&["b", "c"])).unwrap(), 0);
    }
}
