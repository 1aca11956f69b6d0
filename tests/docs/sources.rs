//! Reads the project's source code as text, without its tests.

use std::path::{Path, PathBuf};

/// Returns the project's root directory.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Returns all files below a directory that have the given extension. Hidden files and build output are skipped.
pub fn files(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
    let mut found = Vec::new();
    for path in entries.flatten().map(|entry| entry.path()) {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if path.is_dir() && !name.starts_with('.') && name != "target" && name != "node_modules" {
            found.extend(files(&path, extension));
        } else if path.extension().is_some_and(|found| found == extension) {
            found.push(path);
        }
    }
    found.sort();
    found
}

/// Returns every production source file up to its tests, with continued string literals joined into one line.
pub fn code() -> Vec<String> {
    let is_test = |path: &Path| {
        let below = path.strip_prefix(root()).unwrap_or(path);
        below
            .iter()
            .map(|part| part.to_string_lossy())
            .any(|part| part.starts_with("test") || part.ends_with("_tests.rs") || part == "examples")
    };
    let folders = ["src", "alerting", "cluster", "common", "ingest", "node", "query", "storage"];
    let files = folders.into_iter().flat_map(|folder| files(&root().join(folder), "rs"));
    files.filter(|path| !is_test(path)).map(|path| read(&path)).collect()
}

fn read(path: &Path) -> String {
    let text = std::fs::read_to_string(path).unwrap();
    let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    // A backslash at the end of a line removes the line break and the following whitespace.
    let mut parts = code.split("\\\n");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| text + part.trim_start())
}
