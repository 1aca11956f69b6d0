use super::*;
use crate::exposition::as_text;
use crate::text;

const SECOND: i64 = 1_000_000_000;

fn group(labels: &[(&str, &str)]) -> Labels {
    labels.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn push(groups: &Groups, at: i64, labels: &[(&str, &str)], body: &str, replace: bool) -> PushResult {
    let change = Change::Push { group: group(labels), families: text::parse(body.as_bytes()).unwrap(), replace };
    groups.apply(&Command { at_ns: at * SECOND, change }.encode())
}

/// Returns the exposed samples, without the push time metrics.
fn shown(groups: &Groups) -> Vec<String> {
    let text = as_text(groups);
    text.lines().filter(|line| !line.starts_with('#') && !line.starts_with("push_")).map(str::to_owned).collect()
}

fn times(groups: &Groups) -> Vec<String> {
    as_text(groups).lines().filter(|line| line.starts_with("push_")).map(str::to_owned).collect()
}

#[test]
fn put_replaces_a_group_and_post_the_metrics_that_it_names() {
    let groups = Groups::default();
    assert_eq!(push(&groups, 1, &[("job", "a")], "x 1\ny 1\n", true), PushResult::Done);
    assert_eq!(push(&groups, 2, &[("job", "a")], "y{z=\"1\"} 2\n", false), PushResult::Done);
    assert_eq!(push(&groups, 2, &[("job", "a"), ("instance", "i")], "x 3\n", true), PushResult::Done);
    assert_eq!(
        shown(&groups),
        ["x{instance=\"\",job=\"a\"} 1", "x{instance=\"i\",job=\"a\"} 3", "y{instance=\"\",job=\"a\",z=\"1\"} 2"]
    );
    assert_eq!(push(&groups, 3, &[("job", "a")], "", true), PushResult::Done);
    assert_eq!(shown(&groups), ["x{instance=\"i\",job=\"a\"} 3"]);
    groups.apply(&Command { at_ns: 0, change: Change::Delete { group: group(&[("job", "a")]) } }.encode());
    assert_eq!(times(&groups).len(), 2);
    groups.apply(&Command { at_ns: 0, change: Change::Wipe }.encode());
    assert!(groups.is_empty() && groups.encode().is_empty());
}

#[test]
fn a_push_that_fails_leaves_its_time_and_nothing_else() {
    let groups = Groups::default();
    let refused = |at, labels: &[(&str, &str)], body, problem: &str| {
        let PushResult::Refused(reason) = push(&groups, at, labels, body, true) else { panic!("{body} is taken") };
        assert!(reason.contains(problem), "{reason}");
    };
    refused(1, &[("job", "a")], "x 1 5\n", "pushed metrics must not have timestamps");
    let one = |failed: &str, pushed: &str| {
        let of = "{instance=\"\",job=\"a\"}";
        [format!("push_failure_time_seconds{of} {failed}"), format!("push_time_seconds{of} {pushed}")]
    };
    assert_eq!(times(&groups), one("1", "0"));
    push(&groups, 2, &[("job", "a")], "# TYPE x gauge\nx 1\n", true);
    assert_eq!(times(&groups), one("1", "2"));
    refused(3, &[("job", "b")], "# TYPE x counter\nx 1\n", "is not a GAUGE");
    refused(3, &[("job", "b")], "# TYPE x_sum gauge\nx_sum 1\n# TYPE x summary\nx_count 1\n", "is not a GAUGE");
    // The series of this group would collide with those of the other group.
    refused(4, &[("job", "a"), ("instance", "")], "x 1\n", "was collected before with the same name and label values");
    assert_eq!((times(&groups).len(), shown(&groups).len()), (4, 1));
}

#[test]
fn no_metric_has_the_name_of_a_part_of_another() {
    let part = "h_bucket 1\n";
    let whole = "# TYPE h histogram\nh_count 1\n";
    for (first, second) in [(part, whole.to_owned()), (whole, part.to_owned()), (part, [part, whole].concat())] {
        let groups = Groups::default();
        assert_eq!(push(&groups, 1, &[("job", "a")], first, true), PushResult::Done);
        let PushResult::Refused(reason) = push(&groups, 2, &[("job", "b")], &second, true) else { panic!("{second}") };
        assert!(reason.contains("collides with previously collected") && !reason.contains("occurred"), "{reason}");
        assert_eq!(push(&groups, 3, &[("job", "a")], &second, true) == PushResult::Done, second.lines().count() < 3);
    }
}

#[test]
fn pushes_beyond_the_size_limits_are_rejected() {
    let groups = Groups::default();
    let body = |size: usize| format!("x{{a=\"{}\"}} 1\n", "a".repeat(size));
    // The parser accepts this size, but the push times of the group do not fit beside it.
    let nearly = body(GROUP_BYTES_MAX - 100);
    let PushResult::Refused(reason) = push(&groups, 1, &[("job", "a")], &nearly, true) else { panic!() };
    assert!(reason.starts_with("the group would take more than 1048576 bytes"), "{reason}");
    let most = GROUP_BYTES_MAX - 1000;
    let taken = (0..20).map(|i| push(&groups, 1, &[("job", &i.to_string())], &body(most), true));
    let taken: Vec<_> = taken.map(|result| result == PushResult::Done).collect();
    assert_eq!(taken.iter().filter(|taken| **taken).count(), 16);
    assert_eq!(
        push(&groups, 1, &[("job", "0")], &body(most), true),
        PushResult::Done,
        "it takes the place of what was there"
    );
}

#[test]
fn a_copy_goes_on_as_the_original() {
    let groups = Groups::default();
    let copy = Groups::default();
    push(&groups, 1, &[("job", "a")], "# HELP x it's x\n# TYPE x histogram\nx_bucket{le=\"1\"} 1\nx_count 2\n", true);
    push(&groups, 2, &[("job", "b")], "y 1\n", true);
    copy.replace(Groups::decode(&groups.encode()).unwrap());
    assert_eq!(as_text(&copy), as_text(&groups));
    for groups in [&groups, &copy] {
        assert_ne!(push(groups, 3, &[("job", "c")], "x 1\n", true), PushResult::Done);
        assert_eq!(push(groups, 3, &[("job", "a")], "z 1\n", false), PushResult::Done);
    }
    assert_eq!(copy.encode(), groups.encode());
    assert!(Groups::decode(b"\x0a\x09").is_err());
}

/// Checks request bodies against the results that Pushgateway 1.11.5 produced for them.
#[test]
fn bodies_are_taken_and_refused_as_by_the_pushgateway() {
    let cases: serde_json::Value = serde_json::from_str(include_str!("../../testdata/bodies.json")).unwrap();
    for case in cases.as_array().unwrap() {
        let groups = Groups::default();
        let text = |of: &serde_json::Value| of.as_str().unwrap().to_owned();
        let body: Vec<u8> = text(&case["body"]).chars().map(|c| c as u8).collect();
        let result = text::parse(&body).map_err(|error| error.to_string()).and_then(|families| {
            let change = Change::Push { group: group(&[("job", "j")]), families, replace: true };
            match groups.apply(&Command { at_ns: 1, change }.encode()) {
                PushResult::Done => Ok(()),
                PushResult::Refused(reason) => {
                    Err(format!("pushed metrics are invalid or inconsistent with existing metrics: {reason}"))
                }
            }
        });
        let (status, reported) = result.map_or_else(|error| (400, error + "\n"), |()| (200, String::new()));
        assert_eq!((status, reported), (case["status"].as_u64().unwrap(), text(&case["text"])), "{case}");
        let series: Vec<_> = case["series"].as_array().unwrap().iter().map(text).collect();
        assert_eq!(shown(&groups), series, "{case}");
    }
}

#[test]
fn a_refusal_shows_the_metric_as_the_pushgateway_does() {
    let groups = Groups::default();
    let summary = "# TYPE s summary\ns{quantile=\"0.5\"} 1\ns_sum 2\ns_count 3\n";
    let histogram = "# TYPE h histogram\nh_bucket{le=\"1\"} 1\nh_bucket{le=\"+Inf\"} 2\nh_sum 2\nh_count 2\n";
    push(&groups, 1, &[("job", "a")], "s -0\nh 1\nm -Inf\n", true);
    assert_eq!(shown(&groups)[2], "s{instance=\"\",job=\"a\"} 0");
    for (name, body, value) in [
        ("s", summary, "summary:{sample_count:3 sample_sum:2 quantile:{quantile:0.5 value:1}}"),
        (
            "h",
            histogram,
            "histogram:{sample_count:2 sample_sum:2 bucket:{cumulative_count:1 upper_bound:1} bucket:{cumulative_count:2 upper_bound:inf}}",
        ),
        ("m", "# TYPE m gauge\nm -Inf\n", "gauge:{value:-inf}"),
    ] {
        let labels = r#"label:{name:"instance" value:""} label:{name:"job" value:"b"}"#;
        let expected = format!("collected metric \"{name}\" {{ {labels} {value}}} is not a UNTYPED");
        assert_eq!(push(&groups, 2, &[("job", "b")], body, true), PushResult::Refused(expected));
    }
}

/// Pushes a family after `change` has modified it in a way that only protobuf can express.
fn push_changed(groups: &Groups, job: &str, body: &str, change: impl Fn(&mut MetricFamily)) -> PushResult {
    let mut family = text::parse(body.as_bytes()).unwrap().into_values().next().unwrap();
    change(&mut family);
    let families = BTreeMap::from([(family.name().to_owned(), family)]);
    let change = Change::Push { group: group(&[("job", job)]), families, replace: true };
    groups.apply(&Command { at_ns: SECOND, change }.encode())
}

#[test]
fn a_bound_of_zero_has_no_sign() {
    let groups = Groups::default();
    push(&groups, 1, &[("job", "a")], "# TYPE h histogram\nh_bucket{le=\"-0\"} 1\n", true);
    assert_eq!(shown(&groups)[0], "h_bucket{instance=\"\",job=\"a\",le=\"0\"} 1");
}

#[test]
fn the_api_shows_the_buckets_of_a_native_histogram() {
    let groups = Groups::default();
    push_changed(&groups, "a", "# TYPE h histogram\nh_count 4\n", |own| {
        let histogram = own.metric[0].histogram.as_mut().unwrap();
        (histogram.schema, histogram.zero_threshold, histogram.zero_count) = (Some(0), Some(0.001), Some(1));
        histogram.positive_span = vec![crate::family::BucketSpan { offset: Some(1), length: Some(3) }];
        histogram.positive_delta = vec![1, -1, 2];
    });
    let expected = serde_json::json!([[3, "-0.001", "0.001", "1"], [0, "1", "2", "1"], [0, "4", "8", "2"]]);
    assert_eq!(crate::as_json(&groups)[0]["h"]["metrics"][0]["buckets"], expected);
}

#[test]
fn a_failed_push_changes_only_the_failure_time() {
    let groups = Groups::default();
    assert_eq!(push(&groups, 1, &[("job", "a")], "x 1\n", true), PushResult::Done);
    groups.apply(&Command { at_ns: 2 * SECOND, change: Change::failure(group(&[("job", "a")])) }.encode());
    assert_eq!(shown(&groups), ["x{instance=\"\",job=\"a\"} 1"]);
    let labels = "{instance=\"\",job=\"a\"}";
    assert_eq!(
        times(&groups),
        [format!("push_failure_time_seconds{labels} 2"), format!("push_time_seconds{labels} 1")]
    );
}

#[test]
fn a_family_without_metrics_gives_its_type_to_no_other() {
    let groups = Groups::default();
    assert_eq!(push(&groups, 1, &[("job", "b")], "# TYPE x counter\nx 7\n", true), PushResult::Done);
    let empty = MetricFamily { metric: Vec::new(), ..MetricFamily::gauge("x", "", 0.0) };
    let change = Change::Push { group: group(&[("job", "a")]), families: [("x".into(), empty)].into(), replace: true };
    assert_eq!(groups.apply(&Command { at_ns: 0, change }.encode()), PushResult::Done);
    assert_eq!(shown(&groups), ["x{instance=\"\",job=\"b\"} 7"]);
}

#[test]
fn failed_pushes_do_not_grow_the_groups_beyond_their_limit() {
    let failure = |job: usize| {
        let job = format!("{job}{}", "j".repeat(400_000));
        Command { at_ns: SECOND, change: Change::failure(group(&[("job", &job)])) }
    };
    let groups = Groups::default();
    for job in 0..25 {
        assert!(matches!(groups.apply(&failure(job).encode()), PushResult::Refused(_)));
    }
    assert_eq!(groups.size().0, 20);
    assert!(groups.size().1 <= GROUPS_BYTES_MAX);
    groups.apply(&failure(25).encode_unbounded());
    assert_eq!(groups.size().0, 21, "a record of an older release is applied as that release applies it");
}

#[test]
fn the_bound_on_failures_is_field_5_of_a_record() {
    let command = Command { at_ns: 1, change: Change::Wipe };
    assert_eq!(command.encode_unbounded(), [130, 0x08, 1, 0x10, 4]);
    assert_eq!(command.encode(), [130, 0x08, 1, 0x10, 4, 0x28, 1]);
}
