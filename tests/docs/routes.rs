//! Checks that each route of the router has a row in `http-api.md`, and that each row has a route.

use std::collections::BTreeSet;

use regex::Regex;

use crate::page;

const PAGE: &str = "http-api.md";

/// Formats `METHODS | PATH` as in the page's tables.
fn row(methods: &BTreeSet<String>, path: &str) -> String {
    format!("| `{}` | `{path}` |", methods.iter().cloned().collect::<Vec<_>>().join(" "))
}

/// Returns the rows for routes declared as `.route("PATH", PERMISSION, get(…).post(…))`, on one line or several.
fn of_chain(prefix: &str, source: &str) -> Vec<String> {
    let route = Regex::new(r#"(?s)\.route\(\s*"([^"]+)",(.+?)\)\n"#).unwrap();
    let method = Regex::new(r"\b(get|post|put|delete)\((\S+?)\)").unwrap();
    route
        .captures_iter(source)
        .map(|found| {
            let served = method.captures_iter(&found[2]).filter(|method| !method[2].ends_with("only_post"));
            row(&served.map(|method| method[1].to_uppercase()).collect(), &format!("{prefix}{}", &found[1]))
        })
        .collect()
}

/// Returns the rows for the Alertmanager's route table, whose entries are `("PATH", "METHODS", …)`.
fn of_alertmanager(source: &str) -> Vec<String> {
    let route = Regex::new(r#"\("(/[^"]+)", "([A-Z,]+)", "#).unwrap();
    let rows = route.captures_iter(source);
    rows.map(|found| row(&found[2].split(',').map(str::to_owned).collect(), &format!("/api/v2{}", &found[1]))).collect()
}

/// Returns the rows for the web UI, whose paths are listed in its build output.
fn of_pages() -> Vec<String> {
    let pages = include_str!("../../ui/dist/pages.txt");
    pages.lines().map(|name| row(&BTreeSet::from(["GET".to_owned()]), &format!("/{name}"))).collect()
}

fn routes() -> BTreeSet<String> {
    let root = include_str!("../../src/http/src/routes.rs");
    let api = of_chain("/api/v1", include_str!("../../src/http/src/api.rs"));
    let alertmanager = of_alertmanager(include_str!("../../src/http/src/alertmanager.rs"));
    let pushgateway = of_chain("/pushgateway", include_str!("../../src/http/src/pushgateway.rs"));
    let mimir = of_chain("/mimir", include_str!("../../src/http/src/mimir.rs"));
    let rules = ["/mimir/prometheus/config/v1", "/mimir/api/v1", "/mimir/api/prom"]
        .map(|prefix| of_chain(prefix, include_str!("../../src/http/src/mimir/rule_routes.rs")));
    [api, of_chain("", root), of_pages(), alertmanager, pushgateway, mimir, rules.concat()]
        .concat()
        .into_iter()
        .collect()
}

/// Returns the page without the rows of removed routes, and with empty rows for undocumented ones.
fn updated(page: &str, routes: &BTreeSet<String>) -> String {
    let key = Regex::new(r"^\| `[A-Z ]+` \| `/[^`]*` \|").unwrap();
    let key = |line: &str| key.find(line).map(|found| found.as_str().to_owned());
    let known: BTreeSet<String> = page.lines().filter_map(key).collect();
    let kept = page.lines().filter(|line| key(line).is_none_or(|key| routes.contains(&key))).map(str::to_owned);
    let fresh = routes.difference(&known).map(|row| format!("{row} |"));
    kept.chain(fresh).map(|line| line + "\n").collect()
}

#[test]
fn the_reference_of_routes_matches_the_router() {
    let routes = routes();
    assert!(routes.len() > 70, "this test reads the router wrongly: {routes:?}");
    page::check(PAGE, &updated(&page::read(PAGE), &routes));
    let page = page::read(PAGE);
    let empty = page.lines().find(|line| line.starts_with("| `") && line.ends_with("` | |"));
    assert_eq!(empty, None, "docs/manual/{PAGE} does not say what the route is for");
}
