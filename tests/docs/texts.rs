//! Checks that the messages that the manual explains occur verbatim in the code.

use crate::{page, sources};

/// The page that quotes messages on their own lines, with `…` for the variable parts.
const PAGE: &str = "troubleshooting.md";

#[test]
fn texts_that_are_explained_are_in_the_code() {
    let code = sources::code();
    let page = page::read(PAGE);
    let texts: Vec<&str> = page.lines().filter_map(|line| line.strip_prefix("> `")?.strip_suffix('`')).collect();
    assert!(texts.len() > 20, "{texts:?}");
    for text in texts {
        for part in text.split('…').map(str::trim).filter(|part| part.len() > 2) {
            let is_in_code = code.iter().any(|file| file.contains(part));
            assert!(is_in_code, "docs/manual/{PAGE}: the program no longer says `{part}`");
        }
    }
}
