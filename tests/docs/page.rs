//! Support for manual pages that are generated from the code. `make reference` regenerates them.

use std::path::{Path, PathBuf};

/// The environment variable that `make reference` sets.
const WRITES: &str = "PHAROS_WRITE_PAGES";

fn path(name: &str) -> PathBuf {
    // Crates at different depths include this file.
    let mut manuals = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().map(|folder| folder.join("docs/manual"));
    manuals.find(|manual| manual.is_dir()).expect("the project has a manual").join(name)
}

/// Returns the text of a manual page.
pub(super) fn read(name: &str) -> String {
    let path = path(name);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Fails if a page differs from `expected`. Under `make reference`, writes the page instead.
pub(super) fn check(name: &str, expected: &str) {
    if std::env::var_os(WRITES).is_some() {
        std::fs::write(path(name), expected).unwrap();
        return;
    }
    let page = read(name);
    let only_in = |one: &str, other: &str| {
        let lines = one.lines().filter(|line| other.lines().all(|known| known != *line));
        lines.take(5).map(|line| format!("\n  {line}")).collect::<String>()
    };
    assert!(
        page == expected,
        "docs/manual/{name} is not what the code says; `make reference` writes it anew.\nMissing:{}\nOutdated:{}",
        only_in(expected, &page),
        only_in(&page, expected)
    );
}
