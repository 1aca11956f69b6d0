//! Checks links between documentation pages, paths of pages in the code, and `make` targets in commands.

use std::collections::BTreeSet;
use std::path::PathBuf;

use regex::Regex;

use crate::sources::{files, root};

/// Returns the path and text of every Markdown page of the project.
fn pages() -> Vec<(PathBuf, String)> {
    files(root(), "md").into_iter().map(|path| (path.clone(), std::fs::read_to_string(path).unwrap())).collect()
}

/// Returns the anchors of a page's headings, as GitHub generates them.
fn anchors(page: &str) -> BTreeSet<String> {
    let headings = page.lines().filter(|line| line.starts_with('#'));
    headings
        .map(|heading| {
            let text = heading.trim_start_matches('#').trim().to_lowercase();
            let kept = text.chars().filter(|char| char.is_alphanumeric() || matches!(char, ' ' | '-' | '_'));
            kept.map(|char| if char == ' ' { '-' } else { char }).collect()
        })
        .collect()
}

#[test]
fn every_link_leads_to_a_page_and_its_heading() {
    let link = Regex::new(r"\]\(([^)\s]+)\)").unwrap();
    for (path, page) in pages() {
        for target in link.captures_iter(&page).map(|found| found[1].to_owned()) {
            if target.contains("://") || target.starts_with("mailto:") {
                continue;
            }
            let (file, anchor) = target.split_once('#').unwrap_or((target.as_str(), ""));
            let file = if file.is_empty() { path.clone() } else { path.parent().unwrap().join(file) };
            assert!(file.exists(), "{}: {target} leads nowhere", path.display());
            if !anchor.is_empty() {
                let known = anchors(&std::fs::read_to_string(&file).unwrap());
                assert!(known.contains(anchor), "{}: no heading for {target}, there are {known:?}", path.display());
            }
        }
    }
}

#[test]
fn pages_that_the_code_names_are_there() {
    let named = Regex::new(r"\b(docs/[\w/.-]+\.md)\b(?:#([\w-]+))?").unwrap();
    for extension in ["rs", "proto", "sh", "toml"] {
        for path in files(root(), extension) {
            let text = std::fs::read_to_string(&path).unwrap();
            for named in named.captures_iter(&text) {
                let page = named.get(1).unwrap();
                // A path that follows a slash may be part of a URL of another project with the same directory name.
                let found = root().join(page.as_str()).exists();
                assert!(found || text[..page.start()].ends_with('/'), "{}: {}", path.display(), page.as_str());
                if let Some(anchor) = named.get(2).filter(|_| found) {
                    let known = anchors(&std::fs::read_to_string(root().join(page.as_str())).unwrap());
                    assert!(known.contains(anchor.as_str()), "{}: no heading for {}", path.display(), &named[0]);
                }
            }
        }
    }
}

#[test]
fn targets_of_make_are_there() {
    let makefile = std::fs::read_to_string(root().join("Makefile")).unwrap();
    let phony = makefile.lines().find_map(|line| line.strip_prefix(".PHONY: ")).unwrap();
    let known: BTreeSet<&str> = phony.split(' ').collect();
    let command = Regex::new(r"(?m)(?:^    |`)make ([a-z-]+)").unwrap();
    for (path, page) in pages() {
        for target in command.captures_iter(&page) {
            assert!(known.contains(&target[1]), "{}: make {} is no target", path.display(), &target[1]);
        }
    }
}
