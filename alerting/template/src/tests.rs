use pharos_model::FloatHistogram;
use pharos_model::histogram::Span;

use super::*;

fn element(value: f64) -> Element {
    let labels = LabelSet::from_pairs([("__name__", "errors"), ("instance", "a.example:9100"), ("job", "node")]);
    Element { labels, point: Point::Float(value) }
}

fn expand_with(text: &str, value: f64, query_results: &QueryResults) -> Result<String, Stop> {
    let template = Template::new("A", text);
    let external = LabelSet::from_pairs([("region", "eu")]);
    let template_data = TemplateData::new(&element(value), &external, &"http://h:9090/p".into());
    let environment = Environment { now_ms: 1_435_781_451_781, external_url: "http://h:9090/p", query_results };
    template.expand(&template_data, &environment)
}

fn check(text: &str, value: f64, printed: &str) {
    assert_eq!(expand_with(text, value, &QueryResults::default()), Ok(printed.to_owned()), "{text}");
}

fn check_error(text: &str, error: &str) {
    let failed = expand_with(text, 1.0, &QueryResults::default()).expect_err(text);
    let Stop::Failed(message) = failed else { panic!("{text}: {failed:?}") };
    assert!(message.ends_with(error), "{text}: {message}");
}

#[test]
fn labels_and_values_print_as_in_go() {
    check("no action", 0.0, "no action");
    check("{{ $labels.instance }} {{ .Labels.job }} {{ $value }}", 0.5, "a.example:9100 node 0.5");
    check("{{ $labels.gone }}|{{ $externalLabels.region }}|{{ $externalURL }}", 0.0, "|eu|http://h:9090/p");
    check("{{ $value }} {{ print $value }}", 1e6, "1e+06 1e+06");
    check("{{ $labels }}", 0.0, "map[__name__:errors instance:a.example:9100 job:node]");
    check("{{ $value }}", f64::INFINITY, "+Inf");
    check("{{ printf \"% f|%+f|%05f\" $value $value $value }}", f64::INFINITY, " Inf|+Inf| +Inf");
    check("a  {{- \" b \" -}}  c", 0.0, "a b c");
    check("a {{/* nothing */}} b", 0.0, "a  b");
}

#[test]
fn controls_work_as_in_go() {
    check("{{ if gt $value 0.9 }}high{{ else if gt $value 0.5 }}middle{{ else }}low{{ end }}", 0.7, "middle");
    check("{{ with $labels.gone }}x{{ else }}none{{ end }}", 0.0, "none");
    check("{{ with $labels.job }}{{ . }}!{{ end }}", 0.0, "node!");
    check(
        "{{ range $name, $value := .Labels }}{{ $name }}={{ $value }};{{ end }}",
        0.0,
        "__name__=errors;instance=a.example:9100;job=node;",
    );
    check(
        "{{ range 5 }}{{ if eq . 1 }}{{ continue }}{{ end }}{{ if eq . 3 }}{{ break }}{{ end }}{{ . }}{{ end }}",
        0.0,
        "02",
    );
    check(
        "{{ define \"x\" }}<{{ . }}>{{ end }}{{ template \"x\" $value }}{{ template \"x\" }}",
        2.0,
        "<2><<no value>>",
    );
    check("{{ $x := 1 }}{{ if true }}{{ $x = 2 }}{{ end }}{{ $x }}", 0.0, "2");
    check("{{ and $labels.job (eq $labels.job \"node\") }} {{ or 0 \"\" 7 }} {{ not true }}", 0.0, "true 7 false");
}

#[test]
fn numbers_are_made_readable_as_in_prometheus() {
    for (text, value, printed) in [
        ("{{ humanize $value }}", 1_234_567.0, "1.235M"),
        ("{{ humanize $value }}", 0.00012, "120u"),
        ("{{ humanize $value }}", -1200.0, "-1.2k"),
        ("{{ humanize1024 $value }}", 1_048_576.0, "1Mi"),
        ("{{ $value | humanizePercentage }}", 0.123_456, "12.35%"),
        ("{{ humanizeDuration $value }}", 93_784.0, "1d 2h 3m 4s"),
        ("{{ humanizeDuration $value }}", 0.12345, "123.5ms"),
        ("{{ humanizeDuration $value }}", 12.345, "12.35s"),
        ("{{ humanizeDuration \"60.1\" }}", 0.0, "1m 0s"),
        ("{{ humanizeTimestamp $value }}", 1_435_065_584.128, "2015-06-23 13:19:44.128 +0000 UTC"),
        (
            "{{ (toTime $value).Format \"Mon 2 Jan 2006 15:04:05.000\" }}",
            1_435_065_584.128,
            "Tue 23 Jun 2015 13:19:44.128",
        ),
        ("{{ toDuration $value }}", 90.5, "1m30.5s"),
        ("{{ parseDuration \"1h2m\" }} {{ now }}", 0.0, "3720 1.435781451781e+09"),
        ("{{ printf \"%.2f|%5.1f|%d|%s|%v|%q\" $value 2.25 3 \"x\" $value \"y\" }}", 1.0, "1.00|  2.2|3|x|1|\"y\""),
        ("{{ printf \"%d %s\" $value }}", 5.0, "%!d(float64=5) %!s(MISSING)"),
    ] {
        check(text, value, printed);
    }
}

/// These cases were found by comparing with `promtool`.
#[test]
fn rare_forms_print_as_in_go() {
    for (text, printed) in [
        ("{{ printf \"%*d|%[2]d %[1]d|%.*f\" 5 3 }}", "    3|3 5|%!f(MISSING)"),
        ("{{ printf \"%U %c % x %X\" 65 65 \"hi\" \"hi\" }}", "U+0041 A 68 69 6869"),
        (
            "{{ printf \"%08x %.20g %.3g %.4g\" 31 1e-10 123456.0 12.0 }}",
            "0000001f 1.0000000000000000364e-10 1.23e+05 12",
        ),
        ("{{ print 1 nil }} {{ println nil }}", "1 <nil> <nil>\n"),
        (
            "{{ (toTime 1435065584.128).Format \"002 .00 ,999\" }} {{ (toTime 0).Year }} {{ (toTime 0).Weekday }}",
            "174 .12 ,128 1970 Thursday",
        ),
        ("{{ toUpper \"äß\" }} {{ toLower \"ÄΣ\" }}", "Äß äσ"),
        (
            "{{ 0x1F }} {{ 010 }} {{ 1_000 }} {{ .5 }} {{ 'a' }} {{ 0b11 }} {{ -5 }} {{ 1.5e+3 }} {{ 0x1p4 }}",
            "31 8 1000 0.5 97 3 -5 1500 16",
        ),
    ] {
        check(text, 0.0, printed);
    }
    check_error("{{ call 5 }}", "at <call 5>: error calling call: non-function of type int");
    check_error(
        "{{ reReplaceAll \"(\" \"x\" \"y\" }}",
        "regexp: Compile(`(`): error parsing regexp: missing closing ): `(`",
    );
    for (text, error) in [
        ("{{ ( }}", "unclosed left paren"),
        ("{{ ) }}", "unexpected right paren"),
        ("{{ 5a }}", "bad number syntax: \"5a\""),
        ("{{ .5.5 }}", "unexpected \".5\" in operand"),
        ("{{ \"it\\'s\" }}", "invalid syntax"),
        ("{{ \"\\x+f\" }}", "invalid syntax"),
        ("{{ 99999999999999999999 }}", "integer overflow: \"99999999999999999999\""),
        ("{{ 08 }}", "integer overflow: \"08\""),
        ("{{ 1__0 }}", "illegal number syntax: \"1__0\""),
        ("{{ 0x }}", "illegal number syntax: \"0x\""),
    ] {
        assert_eq!(
            Template::new("A", text).syntax_error(),
            Some(&*format!("template: __alert_A:1: {error}")),
            "{text}"
        );
    }
}

#[test]
fn texts_are_changed_as_in_prometheus() {
    for (text, printed) in [
        ("{{ title \"aa bb-cC 3d\" }} {{ toUpper \"x\" }}", "Aa Bb-CC 3D X"),
        ("{{ reReplaceAll \"(.*):.*\" \"$1\" $labels.instance }}", "a.example"),
        ("{{ match \"a+\" \"caab\" }}", "true"),
        (
            "{{ stripPort $labels.instance }} {{ stripDomain $labels.instance }} {{ stripDomain \"1.2.3.4:80\" }}",
            "a.example a:9100 1.2.3.4:80",
        ),
        ("{{ stripDomain `[fe80::1%eth0.100]:9100` }}", "[fe80::1%eth0.100]:9100"),
        ("{{ stripDomain `fe80::1%eth0.100` }} {{ stripDomain `a.example%b:80` }}", "fe80::1%eth0.100 a:80"),
        ("{{ tableLink \"a > b\" }}", "/graph?g0.expr=a+%3E+b&g0.tab=1"),
        ("{{ externalURL }} {{ pathPrefix }}", "http://h:9090/p /p"),
        ("{{ range args \"a\" 2 }}{{ . }},{{ end }}", "a,2,"),
        (
            "{{ html \"<a>\" }} {{ urlquery \"a b\" }} {{ len \"abc\" }} {{ index $labels \"job\" }} {{ slice \"abc\" 1 2 }}",
            "&lt;a&gt; a+b 3 node b",
        ),
    ] {
        check(text, 0.0, printed);
    }
}

#[test]
fn a_template_stops_for_the_result_of_a_query() {
    let text = "{{ with query \"up == 0\" }}{{ . | first | label \"job\" }} {{ . | first | value }}{{ end }}";
    let mut query_results = QueryResults::default();
    assert_eq!(expand_with(text, 0.0, &query_results), Err(Stop::NeedsQuery("up == 0".into())));
    query_results.put("up == 0".into(), Ok(vec![element(3.0)]));
    assert_eq!(expand_with(text, 0.0, &query_results), Ok("node 3".into()));
    let sorted = "{{ range query \"x\" | sortByLabel \"job\" }}{{ .Labels.job }}{{ .Value }} {{ end }}";
    let labelled = |job: &str| Element { labels: LabelSet::from_pairs([("job", job)]), point: Point::Float(1.0) };
    query_results.put("x".into(), Ok(vec![labelled("b"), labelled("a")]));
    assert_eq!(expand_with(sorted, 0.0, &query_results), Ok("a1 b1 ".into()));
}

/// The expected texts are from Prometheus 3.16, which prepends the same variables to a template.
#[test]
fn errors_say_where_and_why_as_in_prometheus() {
    let at = |text: &str, part: &str| VARIABLES.len() + text.find(part).unwrap();
    for (text, part, context, reason) in [
        (
            "{{ humanize \"x\" }}",
            "humanize",
            "humanize \"x\"",
            "error calling humanize: strconv.ParseFloat: parsing \"x\": invalid syntax",
        ),
        ("{{ $value | toUpper }}", "toUpper", "toUpper", "wrong type for value; expected string; got float64"),
        ("{{ toUpper 5 }}", "5", "5", "expected string; found 5"),
        ("{{ humanize }}", "humanize", "humanize", "wrong number of args for humanize: want 1 got 0"),
        (
            "{{ gt $value 1 }}",
            "gt",
            "gt $value 1",
            "error calling gt: incompatible types for comparison: float64 and int",
        ),
    ] {
        let position = at(text, part);
        check_error(
            text,
            &format!("template: __alert_A:1:{position}: executing \"__alert_A\" at <{context}>: {reason}"),
        );
    }
}

#[test]
fn invalid_templates_are_rejected_with_the_errors_of_go() {
    for (text, error) in [
        ("{{ if true }}x", "template: __alert_A:1: unexpected EOF"),
        ("x{{ end }}", "template: __alert_A:1: unexpected {{end}}"),
        ("{{ nosuch 1 }}", "template: __alert_A:1: function \"nosuch\" not defined"),
        ("{{ $nosuch }}", "template: __alert_A:1: undefined variable \"$nosuch\""),
        ("{{ $value", "template: __alert_A:1: unclosed action"),
        ("{{ }}", "template: __alert_A:1: missing value for command"),
        ("{{ $value }", "template: __alert_A:1: unexpected \"}\" in operand"),
        ("{{ break }}", "template: __alert_A:1: {{break}} outside {{range}}"),
        ("{{ \"a }}", "template: __alert_A:1: unterminated quoted string"),
        ("{{ 1 | 2 }}", "template: __alert_A:1: non executable command in pipeline stage 2"),
        ("a\n{{ if }}{{ end }}", "template: __alert_A:2: missing value for if"),
    ] {
        assert_eq!(Template::new("A", text).syntax_error(), Some(error), "{text}");
    }
}

#[test]
fn no_template_runs_or_prints_without_end() {
    check_error("{{ range 1000000 }}{{ end }}", "exceeded the limit of 100000 steps");
    check_error("{{ range 2000 }}{{ printf \"%1000s\" \"x\" }}{{ end }}", "exceeded the limit of 1048576 bytes");
    check_error(
        "{{ define \"x\" }}{{ template \"x\" }}{{ end }}{{ template \"x\" }}",
        "exceeded maximum template depth (50)",
    );
}

#[test]
fn a_replacement_is_limited_by_its_real_size() {
    let replaced = |pattern: &str, replacement: &str, text: &str| {
        let template = format!("{{{{ reReplaceAll \"{pattern}\" \"{replacement}\" \"{text}\" | len }}}}");
        expand_with(&template, 0.0, &QueryResults::default())
    };
    // The replacement is long but is used only once.
    assert_eq!(replaced("b", &"x".repeat(10_000), &format!("{}b", "a".repeat(10_000))), Ok("20000".into()));
    // The pattern matches at every byte.
    let error = replaced("a", &"x".repeat(5_000), &"a".repeat(5_000)).unwrap_err();
    assert!(format!("{error:?}").contains("exceeded the limit of 16777216 bytes"), "{error:?}");
}

#[test]
fn a_histogram_prints_with_its_buckets() {
    let histogram = FloatHistogram {
        count: 3.0,
        sum: 4.5,
        positive_spans: vec![Span { offset: 0, length: 2 }],
        positive_buckets: vec![1.0, 2.0],
        ..FloatHistogram::default()
    };
    assert_eq!(Value::Histogram(Arc::new(histogram)).to_string(), "{count:3, sum:4.5, (0.5,1]:1, (1,2]:2}");
}

#[test]
fn functions_of_notifications_are_the_alertmanagers() {
    let text = r#"{{ define "a" }}{{ .Labels.SortedPairs.Values | join " " | toUpper }}{{ end }}{{ template "a" . }}"#;
    assert_eq!(notification::check("a.tmpl", text), Ok(()));
    let error = |text| notification::check("a.tmpl", text).unwrap_err();
    assert_eq!(error("\n{{ query `up` }}"), r#"template: a.tmpl:2: function "query" not defined"#);
    assert_eq!(error("{{ $labels.a }}"), r#"template: a.tmpl:1: undefined variable "$labels""#);
}

#[test]
fn times_and_durations_behave_as_in_go() {
    let mut lines = include_str!("../testdata/go-time-values.txt").lines().skip(1).filter(|line| !line.is_empty());
    let variables = lines.next().unwrap();
    let route_label = |_: &str, _| Err(Stop::failed("no routes"));
    let options = notification::RenderOptions { is_html: false, now_ms: 0, route_label: &route_label, nesting: 0 };
    let cases: Vec<_> = std::iter::from_fn(|| lines.next().zip(lines.next())).collect();
    let differs = |(template, expected): &(&str, &str)| {
        let text = format!("{variables}{template}");
        let printed = match notification::TemplateSet::default().render(&text, &Value::Missing, options) {
            Ok(printed) => printed,
            Err(Stop::Failed(error)) => format!("error: {}", error.split_once(">: ").unwrap().1),
            Err(other) => panic!("{other:?}"),
        };
        (printed != *expected).then(|| format!("{template}\n  Go: {expected}\n  we: {printed}\n"))
    };
    let differences: String = cases.iter().filter_map(differs).collect();
    assert!(cases.len() > 20 && differences.is_empty(), "{differences}");
}

#[test]
fn weekdays_and_months_are_valid_indexes() {
    // The first day of 1970 is a Thursday.
    check(r#"{{ $t := toTime $value }}{{ slice "SMTWTFS" $t.Weekday }} {{ index "abc" $t.Month }}"#, 0.0, "TFS 98");
}

#[test]
fn the_zero_flag_pads_strings_and_durations() {
    check(r#"{{ printf "%05s|%-05s|%06v" "-ab" "ab" (toDuration $value).String }}"#, 90.0, "00-ab|ab   |01m30s");
}
