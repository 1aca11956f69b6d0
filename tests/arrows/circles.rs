//! Finds dependency cycles among the modules of one directory. A module in a cycle cannot be understood without the
//! others.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;

/// Returns a source file without its comments and inline tests.
fn code(text: &str) -> String {
    let mut code = String::new();
    let mut lines = text.lines().peekable();
    while let Some(line) = lines.next() {
        let inline_tests = line.starts_with("#[cfg(test)]")
            && lines.peek().is_some_and(|next| next.contains("mod ") && next.ends_with('{'));
        if inline_tests {
            break;
        }
        code += line.split("//").next().unwrap_or_default();
        code.push('\n');
    }
    code
}

/// Returns the names in `mod name;` declarations, except for test-only modules.
fn modules(code: &str) -> BTreeSet<&str> {
    let mut is_test = false;
    let mut names = BTreeSet::new();
    for line in code.lines().map(str::trim) {
        let declared = line.strip_suffix(';').filter(|line| line.starts_with("mod ") || line.starts_with("pub"));
        let name = declared.and_then(|line| line.split_once("mod ")).map(|(_, name)| name);
        if let Some(name) = name.filter(|_| !is_test) {
            names.insert(name);
        }
        is_test = line.starts_with("#[cfg(") && line.contains("test") || is_test && line.starts_with("#[");
    }
    names
}

fn ident(text: &str) -> &str {
    text.split(|letter: char| !letter.is_alphanumeric() && letter != '_').next().unwrap_or_default()
}

/// Returns the first path segments that follow `prefix`. For `crate::{a::B, c}`, these are `a` and `c`.
fn names_after<'a>(code: &'a str, prefix: &str) -> BTreeSet<&'a str> {
    let mut names = BTreeSet::new();
    for (at, _) in code.match_indices(prefix) {
        let is_longer =
            code[..at].ends_with("super::") || code[..at].ends_with(|letter: char| letter.is_alphanumeric());
        let rest = &code[at + prefix.len()..];
        let Some(list) = rest.strip_prefix('{').filter(|_| !is_longer) else {
            names.extend((!is_longer).then(|| ident(rest)));
            continue;
        };
        let mut depth = 0;
        let mut begins = true;
        for (at, letter) in list.char_indices() {
            match letter {
                '{' => depth += 1,
                '}' if depth == 0 => break,
                '}' => depth -= 1,
                ',' if depth == 0 => begins = true,
                letter if begins && !letter.is_whitespace() => {
                    names.insert(ident(&list[at..]));
                    begins = false;
                }
                _ => {}
            }
        }
    }
    names
}

/// Reads the code of the module at `path`, or the root of the crate whose sources are there.
fn read(path: &Path) -> String {
    let files = [path.with_extension("rs"), path.join("lib.rs"), path.join("main.rs")];
    let text = files.iter().find_map(|file| std::fs::read_to_string(file).ok());
    code(&text.unwrap_or_else(|| panic!("{} is no module", path.display())))
}

/// Collects the names in the module `parent` (such as `crate::a::`) that a module and its submodules use. `depth` is
/// the module's depth below `parent`.
fn uses(path: &Path, parent: &str, depth: usize, found: &mut BTreeSet<String>) {
    let code = read(path);
    for prefix in [parent.to_owned(), "super::".repeat(depth)] {
        found.extend(names_after(&code, &prefix).into_iter().map(str::to_owned));
    }
    for part in modules(&code) {
        uses(&path.join(part), parent, depth + 1, found);
    }
}

/// Maps re-exported names to their modules. For `pub use a::{B, C}`, both `B` and `C` map to `a`.
fn handed_on<'a>(root: &'a str, modules: &BTreeSet<&'a str>) -> BTreeMap<&'a str, &'a str> {
    let statements = root.split(';').filter_map(|text| text.rsplit_once("use ").map(|(_, path)| path));
    let of_modules = statements.filter_map(|path| Some((modules.get(ident(path))?, path.split_once("::")?.1)));
    of_modules
        .flat_map(|(module, names)| names.split(|l: char| !l.is_alphanumeric()).map(|name| (name, *module)))
        .collect()
}

type Arrows<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

/// Returns the shortest cycle through a module, if there is one.
fn circle_through<'a>(arrows: &Arrows<'a>, start: &'a str) -> Option<Vec<&'a str>> {
    let mut ways = VecDeque::from([vec![start]]);
    let mut seen = BTreeSet::new();
    while let Some(way) = ways.pop_front() {
        for next in &arrows[way[way.len() - 1]] {
            let longer = [&way[..], &[*next]].concat();
            if *next == start {
                return Some(longer);
            }
            ways.extend(seen.insert(*next).then_some(longer));
        }
    }
    None
}

/// Collects the cycles among the submodules of a module, recursively.
fn circles(path: &Path, name: &str, found: &mut Vec<String>) {
    let own = read(path);
    let modules = modules(&own);
    let handed_on = handed_on(&own, &modules);
    let mut arrows = Arrows::new();
    for module in &modules {
        let mut names = BTreeSet::new();
        uses(&path.join(module), name, 1, &mut names);
        let used = names.iter().filter_map(|name| modules.get(name.as_str()).or_else(|| handed_on.get(name.as_str())));
        arrows.insert(module, used.copied().filter(|other| other != module).collect());
        circles(&path.join(module), &format!("{name}{module}::"), found);
    }
    let mut named = BTreeSet::new();
    for circle in modules.iter().filter_map(|module| circle_through(&arrows, module)) {
        if named.insert(circle.iter().copied().collect::<BTreeSet<_>>()) {
            found.push(format!("{}: {}", path.display(), circle.join(" -> ")));
        }
    }
}

#[test]
fn modules_use_each_other_in_no_circle() {
    let top = Path::new(env!("CARGO_MANIFEST_DIR"));
    let sources = crate::ALLOWED.iter().map(|(folder, _)| *folder).chain(["benches"]);
    let sources = sources.map(|folder| top.join(folder).join("src"));
    let mut found = Vec::new();
    sources.chain([top.join("src")]).for_each(|source| circles(&source, "crate::", &mut found));
    assert!(found.is_empty(), "move what they share to where all can use it:\n{}", found.join("\n"));
}

#[test]
fn a_circle_is_found_however_long_and_deep_it_is() {
    let source = tempfile::tempdir().unwrap();
    std::fs::create_dir(source.path().join("a")).unwrap();
    for (file, text) in [
        ("lib.rs", "mod a;\nmod b;"),
        ("b.rs", "use crate::a::Z;"),
        ("a.rs", "mod x;\nmod y;\nmod z;\npub use z::Z;"),
        ("a/x.rs", "use super::y::Y;"),
        ("a/y.rs", "use super::{A, Z};"),
        ("a/z.rs", "use crate::a::x::X;"),
    ] {
        std::fs::write(source.path().join(file), text).unwrap();
    }
    let mut found = Vec::new();
    circles(source.path(), "crate::", &mut found);
    assert_eq!(found, [format!("{}/a: x -> y -> z -> x", source.path().display())]);
}
