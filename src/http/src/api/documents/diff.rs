//! Line-by-line differences between two versions of a document.

use std::time::{Duration, Instant};

use similar::ChangeTag;
use similar::algorithms::{Capture, Compact, Replace, myers};

/// The longest search for a minimal diff. After this time the diff is still correct, but may be longer than necessary.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(2);

/// A line of the old text, the new text or both, without its line ending.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Line<'a> {
    Same(&'a str),
    Removed(&'a str),
    Added(&'a str),
}

impl std::fmt::Display for Line<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Same(line) => write!(f, " {line}"),
            Self::Removed(line) => write!(f, "-{line}"),
            Self::Added(line) => write!(f, "+{line}"),
        }
    }
}

/// Returns all lines of both texts. The lines that are not `Added` form the old text, and the lines that are not
/// `Removed` form the new one.
pub(super) fn diff<'a>(old: &'a str, new: &'a str) -> Vec<Line<'a>> {
    let old: Vec<&str> = old.lines().collect();
    let new: Vec<&str> = new.lines().collect();

    // The library's shortcut would compile all of its algorithms.
    let mut capture = Compact::new(Replace::new(Capture::new()), &old, &new);
    let deadline = Some(Instant::now() + SEARCH_TIME_MAX);
    let Ok(()) = myers::diff_deadline(&mut capture, &old, 0..old.len(), &new, 0..new.len(), deadline);
    let operations = capture.into_inner().into_inner().into_ops();

    let changes = operations.iter().flat_map(|operation| operation.iter_changes(&old, &new));
    changes
        .map(|change| match change.tag() {
            ChangeTag::Equal => Line::Same(change.value()),
            ChangeTag::Delete => Line::Removed(change.value()),
            ChangeTag::Insert => Line::Added(change.value()),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn shown(old: &str, new: &str) -> String {
        diff(old, new).iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
    }

    #[test]
    fn a_changed_line_is_removed_and_added() {
        assert_eq!(shown("a\nb\nc\n", "a\nx\nc\n"), " a\n-b\n+x\n c");
        assert_eq!(shown("", "a\n"), "+a");
        assert_eq!(shown("a\n", ""), "-a");
        assert_eq!(shown("a\nb\n", "a\nb\n"), " a\n b");
    }

    #[test]
    fn the_list_is_the_shortest() {
        let edits = |old: &str, new: &str| {
            diff(&old.replace(' ', "\n"), &new.replace(' ', "\n"))
                .iter()
                .filter(|line| !matches!(line, Line::Same(_)))
                .count()
        };
        assert_eq!(edits("a b c a b b a", "c b a b a c"), 5);
        assert_eq!(edits("a b c d e f", "b d f"), 3);
    }

    #[test]
    fn texts_that_share_nothing_are_exchanged_whole() {
        const LINES: usize = 1000;
        let old = "old\n".repeat(LINES);
        let new = "new\n".repeat(LINES);
        let lines = diff(&old, &new);
        assert_eq!(lines.len(), 2 * LINES);
        assert!(lines[..LINES].iter().all(|line| *line == Line::Removed("old")));
    }

    proptest! {
        #[test]
        fn both_texts_are_in_it(old in "([abc]\n){0,12}", new in "([abc]\n){0,12}") {
            let lines = diff(&old, &new);
            let text = |leave_out: fn(&Line<'_>) -> bool| {
                let lines = lines.iter().filter(|line| !leave_out(line));
                lines.map(|line| format!("{}\n", &line.to_string()[1..])).collect::<String>()
            };
            prop_assert_eq!(text(|line| matches!(line, Line::Added(_))), old.clone());
            prop_assert_eq!(text(|line| matches!(line, Line::Removed(_))), new.clone());
        }
    }
}
