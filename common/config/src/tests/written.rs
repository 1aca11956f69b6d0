//! Tests of files as users write and save them: encodings, line endings, shared labels, empty keys and common errors.

use super::*;

const TARGETS: &str = "scrape_configs:\n- job_name: a\n  static_configs:\n  - targets: ['h:1']\n    ";

fn load_bytes(bytes: impl Into<Vec<u8>>) -> Result<Loaded, ConfigError> {
    let fs = InMemory::new([("/p.yml", bytes)]);
    load(Path::new("/p.yml"), &fs, &|name| (name == "POD").then(|| "p-0".to_owned()))
}

#[test]
fn the_encoding_and_the_line_ends_change_nothing() {
    let text = format!("{TARGETS}labels: {{city: Köln}}");
    let config = |bytes: Vec<u8>| load_bytes(bytes).unwrap().config;
    let expected = config(text.clone().into_bytes());
    assert_eq!(expected.scrape_configs[0].discovery.static_configs[0].labels["city"], "Köln");
    let marked = format!("\u{feff}{text}\n");
    let utf16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect();
    let lines = marked.replace('\n', "\r\n").into_bytes();
    for bytes in [marked.clone().into_bytes(), lines, utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
        assert_eq!(config(bytes), expected);
    }
}

#[test]
fn a_file_in_latin_1_is_refused_with_the_place_and_the_way_out() {
    let latin_1: Vec<u8> = format!("{TARGETS}labels: {{city: Köln}}").chars().map(|c| c as u32 as u8).collect();
    let error = load_bytes(latin_1).unwrap_err().to_string();
    assert_eq!(error, "open /p.yml: line 5, column 21: byte 0xF6 is not UTF-8; save the file as UTF-8");
}

#[test]
fn labels_are_shared_by_anchors() {
    let labels = |second: &str| {
        let text = format!("{TARGETS}labels: &common {{env: prod}}\n  - targets: ['h:2']\n    labels: {second}\n");
        load_bytes(text).map(|loaded| loaded.config.scrape_configs[0].discovery.static_configs[1].labels.clone())
    };
    let merged = labels("{<<: *common, rack: r1}").unwrap();
    assert_eq!(merged.iter().map(|(k, v)| format!("{k}={v}")).collect::<Vec<_>>(), ["env=prod", "rack=r1"]);
    for (second, expected) in [("{<<: *common, env: x}", "key env already set"), ("*comon", "unknown anchor")] {
        let error = labels(second).unwrap_err().to_string();
        assert!(error.contains("line 7, column ") && error.contains(expected), "{second}: {error}");
    }
    let error = load_bytes("x-common: &common {a: b}").unwrap_err().to_string();
    assert!(error.contains("line 1, column 1: field x-common not found"), "{error}");
}

#[test]
fn values_of_labels_are_texts_whatever_they_look_like() {
    let text = "global:\n  external_labels: {replica: '${POD}-$$x', none: 'a${NOT_SET}b', number: 007, yes: on}\n";
    let labels = load_bytes(text).unwrap().config.global.external_labels;
    let labels: Vec<_> = labels.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    assert_eq!(labels, [("none", "ab"), ("number", "007"), ("replica", "p-0-$x"), ("yes", "on")]);
    let text = "scrape_configs:\n- job_name: 7\n  relabel_configs: [{target_label: x, replacement: $1}]\n  static_configs:\n  \
                - targets:\n    labels: {rack: 7}\n";
    let job = load_bytes(text).unwrap().scrape_configs[0].clone();
    assert_eq!((job.job_name.as_str(), job.relabel_configs[0].replacement.as_str()), ("7", "$1"));
    assert_eq!(job.discovery.static_configs[0].labels["rack"], "7");
}

#[test]
fn further_documents_are_ignored_with_a_warning() {
    let loaded = load_bytes("global: {scrape_interval: 5s}\n---\nglobal: {scrape_interval: 9s}\n").unwrap();
    assert_eq!(loaded.config.global.scrape_interval, PromDuration::from_secs(5));
    assert!(loaded.warnings[0].contains("more than one YAML document"), "{:?}", loaded.warnings);
}

#[test]
fn common_mistakes_are_refused_with_the_line_or_the_name() {
    let job = "scrape_configs:\n- job_name: a\n  ";
    for (text, position, expected) in [
        ("global:\n\tscrape_interval: 5s".to_owned(), "line 2", "tab"),
        ("global: {}\nglobal: {}".to_owned(), "line 2, column 1", "key global already set"),
        (format!("{job}params: {{module: x}}"), "line 3, column 20", "cannot unmarshal !!str into a list"),
        (format!("{job}static_configs:\n  - targets: h:1"), "line 4, column 14", "cannot unmarshal !!str into a list"),
        (format!("{job}file_sd_config:"), "line 3, column 3", "field file_sd_config not found"),
        (format!("{job}target_groups:"), "line 3, column 3", "field target_groups not found"),
        (format!("{job}\n- job_name: a"), "p.yml", "found multiple scrape configs with job name \"a\""),
        (
            format!("{job}static_configs: [{{targets: ['http://h:1/m']}}]"),
            "line 2",
            "\"http://h:1/m\" is not a valid hostname",
        ),
    ] {
        let error = load_bytes(text.clone()).unwrap_err().to_string();
        assert!(error.contains(position) && error.contains(expected), "{text}\n{error}");
    }
}
