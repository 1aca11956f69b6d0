//! Modules that use each other: nobody can read one without the other.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// A source file without comments and without its inline tests.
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

/// The names of `mod name;`, without those that only tests have.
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

/// The first names of what follows `prefix`: of `crate::{a::B, c}` these are `a` and `c`.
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

/// Which top modules a module uses, its parts included. `depth` is how far it lies below the root.
fn uses(path: &Path, depth: usize, found: &mut BTreeSet<String>) {
    let (file, folder) = (path.with_extension("rs"), path.join("mod.rs"));
    let text = std::fs::read_to_string(&file).or_else(|_| std::fs::read_to_string(&folder));
    let code = code(&text.unwrap_or_else(|error| panic!("{}: {error}", file.display())));
    for prefix in ["crate::".to_owned(), "super::".repeat(depth)] {
        found.extend(names_after(&code, &prefix).into_iter().map(str::to_owned));
    }
    for part in modules(&code) {
        uses(&path.join(part), depth + 1, found);
    }
}

/// Where names come from that the root hands on: of `pub use a::{B, C}` B and C are `a`'s.
fn handed_on<'a>(root: &'a str, modules: &BTreeSet<&'a str>) -> BTreeMap<&'a str, &'a str> {
    let statements = root.split(';').filter_map(|text| text.rsplit_once("use ").map(|(_, path)| path));
    let of_modules = statements.filter_map(|path| Some((modules.get(ident(path))?, path.split_once("::")?.1)));
    of_modules
        .flat_map(|(module, names)| names.split(|l: char| !l.is_alphanumeric()).map(|name| (name, *module)))
        .collect()
}

/// Pairs in alphabetical order.
fn circles(source: &Path) -> BTreeSet<(String, String)> {
    let root = ["lib.rs", "main.rs"].iter().find_map(|name| std::fs::read_to_string(source.join(name)).ok());
    let root = code(&root.expect("a crate has a root"));
    let modules = modules(&root);
    let handed_on = handed_on(&root, &modules);
    let mut arrows: BTreeSet<(&str, &str)> = BTreeSet::new();
    for module in &modules {
        let mut found = BTreeSet::new();
        uses(&source.join(module), 1, &mut found);
        let used = found.iter().filter_map(|name| modules.get(name.as_str()).or_else(|| handed_on.get(name.as_str())));
        arrows.extend(used.filter(|other| *other != module).map(|other| (*module, *other)));
    }
    let both = arrows.iter().filter(|(one, other)| one < other && arrows.contains(&(other, one)));
    both.map(|(one, other)| (one.to_string(), other.to_string())).collect()
}

#[test]
fn no_two_modules_of_a_crate_use_each_other() {
    let top = Path::new(env!("CARGO_MANIFEST_DIR"));
    let folders = std::fs::read_dir(top).expect("the workspace").map(|entry| entry.expect("an entry").path());
    let crates = folders.filter(|path| path.join("src/lib.rs").exists());
    let crates =
        crates.map(|path| (path.file_name().expect("a name").to_string_lossy().into_owned(), path.join("src")));
    let mut wrong = Vec::new();
    for (name, source) in crates.chain([("src".to_owned(), top.join("src"))]) {
        let pairs = circles(&source).into_iter();
        wrong.extend(pairs.map(|(one, other)| format!("{name}: `{one}` and `{other}` use each other")));
    }
    assert!(wrong.is_empty(), "move what both need to where both can use it:\n{}", wrong.join("\n"));
}
