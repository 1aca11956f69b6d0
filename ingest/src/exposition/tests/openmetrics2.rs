//! Tests that OpenMetrics 2.0 bodies are parsed and rejected as in Prometheus 3.16.

use super::*;

const NATIVE: HistogramConversion =
    HistogramConversion { native: true, classic_as_native: false, always_classic: false };
const CUSTOM: HistogramConversion =
    HistogramConversion { native: false, classic_as_native: true, always_classic: false };

fn read(forms: HistogramConversion, lines: &str) -> Vec<String> {
    entries_with(format!("{lines}\n# EOF\n").as_bytes(), Format::OpenMetrics2, forms)
}

#[test]
fn a_line_is_all_samples_of_a_histogram_or_summary() {
    let read = read(
        HistogramConversion::default(),
        "# TYPE s summary\ns{a=\"1\"} {count:99,sum:0.5,quantile:[0:4.5,0.5:NaN]} 7 st@2\n\
         # TYPE h histogram\nh {count:3,sum:6.0,bucket:[-Inf:0,1:2,+Inf:3]}\n\
         # TYPE g gaugehistogram\ng {gcount:-1,gsum:2,bucket:[+Inf:-1]}",
    );
    assert_eq!(
        read,
        [
            "TYPE s summary",
            r#"{__name__="s_count", a="1"} 99 @7000 start @2000"#,
            r#"{__name__="s_sum", a="1"} 0.5 @7000 start @2000"#,
            r#"{__name__="s", a="1", quantile="0.0"} 4.5 @7000 start @2000"#,
            r#"{__name__="s", a="1", quantile="0.5"} NaN @7000 start @2000"#,
            "TYPE h histogram",
            r#"{__name__="h_count"} 3"#,
            r#"{__name__="h_sum"} 6"#,
            r#"{__name__="h_bucket", le="-Inf"} 0"#,
            r#"{__name__="h_bucket", le="1.0"} 2"#,
            r#"{__name__="h_bucket", le="+Inf"} 3"#,
            "TYPE g gaugehistogram",
            r#"{__name__="g_gcount"} -1"#,
            r#"{__name__="g_gsum"} 2"#,
            r#"{__name__="g_bucket", le="+Inf"} -1"#,
        ]
    );
}

#[test]
fn other_samples_are_as_in_version_1() {
    let lines = "# HELP a_total b\\nc\n# TYPE a_total counter\n# UNIT a_total any\n\
                 a_total{\"x.y\"=\"1\"} 17.0 15.5 st@2 # {id=\"a\"} 1 3 # {} 2 4\n{\"u u\",b=\"2\"} -1e3\n\
                 # TYPE i_info info\ni_info 1\n# TYPE t stateset\nt{t=\"on\"} 0";
    assert_eq!(
        read(HistogramConversion::default(), lines),
        [
            "HELP a_total b\nc",
            "TYPE a_total counter",
            "UNIT a_total any",
            r#"{__name__="a_total", "x.y"="1"} 17 @15500 start @2000 # {id="a"} 1 @3000 # {} 2 @4000"#,
            r#"{__name__="u u", b="2"} -1000"#,
            "TYPE i_info info",
            r#"{__name__="i_info"} 1"#,
            "TYPE t stateset",
            r#"{__name__="t", t="on"} 0"#,
        ]
    );
}

#[test]
fn a_native_histogram_comes_in_the_form_that_is_wanted() {
    let value = "count:12,sum:5.5,schema:3,zero_threshold:0.001,zero_count:2,\
                 negative_spans:[1:1],negative_buckets:[3],positive_spans:[0:3,2:1],positive_buckets:[1,2,1,3]";
    let with = |forms, value: &str| read(forms, &format!("# TYPE h histogram\nh {{{value}}} # {{}} 2 4")).split_off(1);
    let both = format!("{value},bucket:[1:5,+Inf:12]");
    let native = with(NATIVE, value);
    assert!(native.len() == 1 && native[0].starts_with(r#"{__name__="h"} Unknown {count:12, sum:5.5"#), "{native:?}");
    assert!(native[0].ends_with(" # {} 2"), "{native:?}");
    assert_eq!(with(NATIVE, &both), native);
    let classic = [
        r#"{__name__="h_count"} 12"#,
        r#"{__name__="h_sum"} 5.5"#,
        r#"{__name__="h_bucket", le="1.0"} 5"#,
        r#"{__name__="h_bucket", le="+Inf"} 12 # {} 2 @4000"#,
    ];
    assert_eq!(with(HistogramConversion::default(), &both), classic);
    let beside = with(HistogramConversion { always_classic: true, ..NATIVE }, &both);
    assert_eq!((&beside[..1], &beside[1..]), (&native[..], &classic.map(str::to_owned)[..]));
    // Without classic buckets, a single `+Inf` bucket holds all observations.
    let alone = with(HistogramConversion::default(), value);
    assert_eq!(alone[2..], [r#"{__name__="h_bucket", le="+Inf"} 12 # {} 2 @4000"#]);
    // Non-integer counts.
    let float = with(
        NATIVE,
        "count:1.5,sum:1,schema:0,zero_threshold:0,zero_count:0,positive_spans:[0:1],positive_buckets:[1.5]",
    );
    assert!(float[0].contains("count:1.5"), "{float:?}");
}

#[test]
fn a_classic_histogram_can_be_converted_to_a_native_one() {
    let lines = "# TYPE h histogram\nh {count:3,sum:6,bucket:[1:2,+Inf:3]} 5\n# TYPE h gaugehistogram\nh {gcount:3,gsum:6,bucket:[1:2,+Inf:3]}";
    let parsed = read(CUSTOM, lines);
    let classic =
        "# TYPE h histogram\nh_bucket{le=\"1\"} 2 5\nh_bucket{le=\"+Inf\"} 3 5\nh_count 3 5\nh_sum 6 5\n# EOF\n";
    let gathered = entries_with(classic.as_bytes(), Format::OpenMetrics, CUSTOM);
    assert_eq!(Some(&parsed[1]), gathered.last());
    assert_eq!(parsed[3], parsed[1].replace("Unknown", "Gauge").replace(" @5000", ""));
}

/// A bucket gets the exemplars above the previous bucket's bound.
#[test]
fn exemplars_of_a_classic_histogram_belong_to_its_buckets() {
    let lines = "# TYPE h histogram\nh {count:3,sum:6,bucket:[1:2,2:2,+Inf:3]} # {a=\"1\"} 1 1 # {a=\"2\"} 1.5 1 # {a=\"3\"} NaN 1 # {a=\"4\"} -9 1";
    let buckets = read(HistogramConversion::default(), lines).split_off(3);
    assert_eq!(
        buckets,
        [
            r#"{__name__="h_bucket", le="1.0"} 2 # {a="1"} 1 @1000 # {a="4"} -9 @1000"#,
            r#"{__name__="h_bucket", le="2.0"} 2 # {a="2"} 1.5 @1000"#,
            r#"{__name__="h_bucket", le="+Inf"} 3 # {a="3"} NaN @1000"#,
        ]
    );
}

/// Checking every exemplar against every bucket would take minutes.
#[test]
fn many_exemplars_find_their_buckets_among_many() {
    const COUNT: usize = 50_000;
    let buckets: String = (0..COUNT).map(|le| format!("{le}:0,")).collect();
    let exemplars: String = (0..COUNT).map(|value| format!(" # {{}} {value} 1")).collect();
    let body = format!("# TYPE h histogram\nh {{count:0,sum:0,bucket:[{buckets}+Inf:0]}}{exemplars}\n# EOF\n");
    let mut parser = Parser::new(body.as_bytes(), Format::OpenMetrics2);
    let mut with_one = 0;
    while let Some(event) = parser.next().unwrap() {
        with_one += usize::from(matches!(event, Event::Sample(sample) if sample.exemplars.len() == 1));
    }
    assert_eq!(with_one, COUNT);
}

#[test]
fn a_family_that_says_nothing_has_no_type() {
    let lines = "# TYPE a_s counter\n# UNIT a_s s\na_s 1\nb 1\na_s 1\n# TYPE h histogram\nh {count:1,sum:1,bucket:[+Inf:1]}\n# EOF\n";
    let read = entries_of(Parser::new(lines.as_bytes(), Format::OpenMetrics2).with_metadata_labels());
    let samples: Vec<_> = read.iter().filter(|line| line.starts_with('{')).collect();
    assert_eq!(
        samples,
        [
            r#"{__name__="a_s", __type__="counter", __unit__="s"} 1"#,
            r#"{__name__="b"} 1"#,
            r#"{__name__="a_s"} 1"#,
            r#"{__name__="h_count", __type__="histogram"} 1"#,
            r#"{__name__="h_sum", __type__="histogram"} 1"#,
            r#"{__name__="h_bucket", __type__="histogram", le="+Inf"} 1"#,
        ]
    );
}

#[test]
fn every_sample_has_series_bytes_of_its_own() {
    let body = b"# TYPE h histogram\nh{a=\"1\"} {count:3,sum:3,bucket:[1:3,+Inf:3]}\nh {count:3,sum:3,bucket:[1:3,+Inf:3]}\n# EOF\n";
    let mut parser = Parser::new(body, Format::OpenMetrics2);
    let mut seen = std::collections::BTreeSet::new();
    while let Some(event) = parser.next().unwrap() {
        if let Event::Sample(sample) = event {
            assert!(seen.insert(sample.series.to_vec()));
        }
    }
    assert_eq!(seen.len(), 8);
}

#[test]
fn input_that_prometheus_rejects_is_rejected() {
    let of_histogram = |value: &str| format!("# TYPE h histogram\nh {value}");
    let native = |rest: &str| of_histogram(&format!("{{count:1,sum:1,{rest}}}"));
    for (lines, problem) in [
        ("a 1 st@1 2".to_owned(), "unexpected token after value"),
        ("a 1 2 3".to_owned(), "duplicate timestamp"),
        ("a 1 # {\"\"=\"b\"} 1 2".to_owned(), "invalid label name"),
        ("a 1 # {} 1".to_owned(), "expected exemplar timestamp"),
        ("a 1 # {} 1 2 3".to_owned(), "unexpected token after value"),
        ("{a=\"1\",\"n\"} 1".to_owned(), "invalid metric name or label names"),
        ("a {count:1,sum:1}".to_owned(), "does not fit the metric type unknown"),
        ("# TYPE a counter\na NaN".to_owned(), "does not fit the metric type counter"),
        ("# TYPE a info".to_owned(), "must end with _info"),
        ("# TYPE a_info info\n# UNIT a_info s".to_owned(), "must have an empty unit"),
        ("# TYPE a_info info\na_info 2".to_owned(), "does not fit the metric type info"),
        ("# TYPE a stateset\na 1".to_owned(), "does not fit the metric type stateset"),
        ("# HELP a b\r".to_owned(), "unexpected carriage return"),
        (of_histogram("3"), "does not fit the metric type histogram"),
        (of_histogram("{}"), "missing required field: bucket"),
        (of_histogram("{sum:1,count:1,bucket:[+Inf:1]}"), "must appear in specification order"),
        (of_histogram("{sum:1,bucket:[+Inf:1]}"), "missing required field: count"),
        (of_histogram("{count:1,sum:1,bucket:[1:1]}"), "must include a +Inf threshold"),
        (of_histogram("{count:1,sum:1,bucket:[2:1,1:1,+Inf:1]}"), "invalid bucket: \"1:1\""),
        (of_histogram("{count:1,sum:1,bucket:[+Inf:-1]}"), "invalid bucket: \"-1\""),
        (of_histogram("{count:1,sum:1,bucket:[+Inf:1],}"), "not well formed"),
        (of_histogram("{count:1,count:1}"), "duplicate composite field \"count\""),
        (of_histogram("{gcount:1}"), "unknown composite field \"gcount\""),
        (of_histogram("{count:x,sum:1,bucket:[+Inf:1]}"), "invalid count: strconv.ParseFloat"),
        (native("schema:0"), "missing required field: zero_threshold"),
        (native("schema:9,zero_threshold:0,zero_count:1"), "invalid schema: \"9\""),
        (native("schema:0,zero_threshold:-1,zero_count:1"), "invalid zero_threshold"),
        (native("schema:0,zero_threshold:0,zero_count:0"), "0 observations in buckets, but the count is 1"),
        (native("schema:0,zero_threshold:0,zero_count:0,positive_spans:[1]"), "invalid positive_spans: \"1\""),
        ("# TYPE s summary\ns {count:1,sum:1,quantile:[2:1]}".to_owned(), "invalid quantile: \"2\""),
    ] {
        let last = read(NATIVE, &lines).pop().unwrap();
        assert!(last.contains(problem), "{lines}: {last}");
    }
}
