use pharos_promql::{ParserOptions, parse_expr};

use super::*;

/// Returns the tree, with each leaf in its place between `«` and `»`.
fn shown(text: &str, sums: Sums) -> Result<String, QueryError> {
    let Split { tree, leaves } = split(parse_expr(text, &ParserOptions::ALL).unwrap(), "region", sums)?;
    let mut shown = tree.to_string();
    for (at, leaf) in leaves.iter().enumerate() {
        let selector = format!("{{{}", not_equal(METRIC_NAME, &at.to_string()));
        shown = shown.replace(&format!("{selector}}}"), &format!("«{}»", leaf.expr));
        shown = shown.replace(&format!("{selector},"), &format!("«{}»{{", leaf.expr));
    }
    Ok(shown)
}

fn check(cases: &[(&str, &str)]) {
    for (text, expected) in cases {
        assert_eq!(shown(text, Sums::AtSources).unwrap(), *expected, "{text}");
    }
}

#[test]
fn an_expression_that_keeps_the_label_is_one_leaf() {
    for text in [
        "x",
        "-rate(x[5m]) * 2 > time()",
        "a / b",
        "a * on (region, job) group_left (team) b",
        "a unless ignoring (job) b",
        "histogram_quantile(0.9, sum by (le, region) (rate(x[5m])))",
        "max_over_time(stddev without (job) (x)[1h:1m])",
        r#"label_replace(x, "a", "$1", "b", "(.*)")"#,
    ] {
        check(&[(text, format!("«{text}»").as_str())]);
    }
}

#[test]
fn aggregations_across_sources_run_in_two_stages() {
    check(&[
        ("sum by (job) (rate(x[5m]))", "sum by (job) («sum by (job) (rate(x[5m]))»)"),
        ("count without (region) (x)", "sum without (region) («count without (region) (x)»)"),
        ("topk by (region) (3, x)", "topk by (region) (3, «topk by (region) (3, x)»)"),
        ("max(sum by (job) (x))", "max(sum by (job) («sum by (job) (x)»))"),
        ("rate(min(x)[5m:1m])", "rate(min(«min(x)»)[5m:1m])"),
        (r#"absent(x{job="a"})"#, r#"absent(«group(x{job="a"})»{__name__="x",job="a"})"#),
        ("absent_over_time(x[5m])", r#"absent(«group(last_over_time(x[5m]))»{__name__="x"})"#),
    ]);
    let both = r#"«label_replace(count(x), "__view_count__", "1", "", "") or sum(x)»"#;
    check(&[("avg(x)", format!("sum({both}) / sum({both})").as_str())]);
    assert_eq!(shown("sum(x) + avg(y)", Sums::Here).unwrap(), "sum(«x») + avg(«y»)");
}

#[test]
fn everything_else_is_evaluated_here() {
    check(&[
        ("x or vector(0)", "«x» or vector(0)"),
        ("x > scalar(y)", "«x» > scalar(«y»)"),
        ("topk(scalar(y), x)", "topk(scalar(«y»), «x»)"),
        ("a / on (job) b", "«a» / on (job) «b»"),
        ("a and ignoring (region) b", "«a» and ignoring (region) «b»"),
        ("quantile(0.5, x)", "quantile(0.5, «x»)"),
        ("avg by (__name__) (x)", "avg by (__name__) («x»)"),
        ("limitk by (region) (1, x)", "limitk by (region) (1, «x»)"),
        ("sort(x)", "sort(«x»)"),
        (r#"count_values without () ("region", x)"#, r#"count_values without () ("region", «x»)"#),
        (r#"label_join(x, "a", "-", "region")"#, r#"label_join(«x», "a", "-", "region")"#),
        ("quantile_over_time(scalar(y), x[5m:1m])", "quantile_over_time(scalar(«y»), «x»[5m:1m])"),
        ("hour() + 1", "hour() + 1"),
    ]);
}

#[test]
fn what_needs_raw_samples_here_is_refused() {
    for text in ["quantile_over_time(scalar(y), x[5m])", "info(x)"] {
        assert!(matches!(shown(text, Sums::AtSources), Err(QueryError::Execution(_))), "{text}");
    }
}
