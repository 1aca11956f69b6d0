//! Tests parsing with optional features enabled: start timestamps, type and unit labels, and relabelled metadata.

use super::super::metadata::MetadataCache;
use super::super::parse_body::{Body, ParsedBody, SampleRules};
use super::super::target::{RelabelOutcome, targets_of};
use super::*;
use crate::exposition::cache::LineCache;
use crate::exposition::negotiation::Format;

const NONE: ScrapeFeatures = ScrapeFeatures {
    start_timestamps: false,
    start_synthesis: false,
    type_and_unit_labels: false,
    openmetrics2: false,
    metadata_relabeling: false,
};
const STARTS: ScrapeFeatures = ScrapeFeatures { start_timestamps: true, ..NONE };
const LABELS: ScrapeFeatures = ScrapeFeatures { type_and_unit_labels: true, ..NONE };
const METADATA: ScrapeFeatures = ScrapeFeatures { metadata_relabeling: true, ..NONE };

/// One target whose bodies are parsed repeatedly.
struct Bench {
    features: ScrapeFeatures,
    cache: LineCache,
    metadata: Mutex<MetadataCache>,
    handles: HashMap<LabelSet, SeriesHandle>,
}

impl Bench {
    fn new(features: ScrapeFeatures) -> Self {
        let cache = LineCache::new(SeriesHasher::new(1));
        Self { features, cache, metadata: Mutex::default(), handles: HashMap::new() }
    }

    /// Parses a body and simulates storing it by assigning handles to the fresh series.
    fn read(&mut self, keys: &str, text: &str) -> ParsedBody {
        let config = job("j", keys);
        let group = TargetGroup { targets: vec!["h:1".into()], ..TargetGroup::default() };
        let Ok(RelabelOutcome::Target(target)) = targets_of(&group, &config).remove(0) else { panic!("one target") };
        let format = if text.ends_with("# EOF\n") { Format::OpenMetrics } else { Format::Text };
        let body = Body { bytes: text.as_bytes(), format, scraped_at: 9, now: 9, samples_max: 1_000 };
        let rules = SampleRules { target: &target, config: &config, features: self.features, drops: None };
        let (reading, outcome) = rules.read(body, &mut self.cache, &self.metadata);
        outcome.unwrap();
        for (slot, fresh) in reading.fresh_slots.iter().zip(&reading.fresh) {
            let next = SeriesHandle(self.handles.len() as u64);
            self.cache.insert(*slot, *self.handles.entry(fresh.labels.clone()).or_insert(next));
        }
        reading
    }

    /// Scrapes a body until all earlier metadata has expired, and returns the listed families.
    fn families(&mut self, keys: &str, text: &str) -> Vec<String> {
        for _ in 0..12 {
            self.read(keys, text);
            self.cache.commit();
            self.metadata.lock().end_scrape();
        }
        let metadata = self.metadata.lock();
        metadata.list().iter().map(|(name, it)| format!("{name} {} {}", it.metric_type, it.help)).collect()
    }

    /// Returns the exposed labels of the series that are new in this body, and the handles of those that disappeared.
    fn scrape(&mut self, text: &str) -> (Vec<String>, Vec<u64>) {
        let reading = self.read("", text);
        let ended = self.cache.disappeared().iter().map(|handle| handle.0).collect();
        self.cache.commit();
        let exposed = |labels: &LabelSet| labels.without("job").without("instance").to_string();
        (reading.fresh.iter().map(|fresh| exposed(&fresh.labels)).collect(), ended)
    }
}

const BODY: &str = "# TYPE a counter\na_total 1\na_created 4\n# TYPE g gauge\ng 1\n# EOF\n";

#[test]
fn starts_come_with_samples_by_label_and_by_handle() {
    let mut bench = Bench::new(STARTS);
    let first = bench.read("", BODY);
    assert_eq!((first.fresh.len(), first.start_timestamps.fresh), (2, vec![(0, 4_000)]));
    bench.cache.commit();
    let second = bench.read("", BODY);
    assert_eq!(
        (second.known.len(), second.start_timestamps.known, second.start_timestamps.fresh),
        (2, vec![(0, 4_000)], vec![])
    );
}

#[test]
fn without_the_feature_a_created_line_is_a_sample_like_any_other() {
    let reading = Bench::new(ScrapeFeatures::default()).read("", BODY);
    assert_eq!((reading.fresh.len(), reading.start_timestamps), (3, Default::default()));
}

#[test]
fn starts_are_found_again_when_the_store_has_forgotten_a_series() {
    let mut bench = Bench::new(STARTS);
    bench.read("", BODY);
    bench.cache.commit();
    let reading = bench.read("", BODY);
    bench.cache.forget(reading.slots[0]);
    let config = job("j", "");
    let group = TargetGroup { targets: vec!["h:1".into()], ..TargetGroup::default() };
    let Ok(RelabelOutcome::Target(target)) = targets_of(&group, &config).remove(0) else { panic!("one target") };
    let rules = SampleRules { target: &target, config: &config, features: STARTS, drops: None };
    let body = Body { bytes: BODY.as_bytes(), format: Format::OpenMetrics, scraped_at: 9, now: 9, samples_max: 1_000 };
    let again = rules.read_forgotten(body, &mut bench.cache);
    assert_eq!((again.fresh.len(), again.start_timestamps.fresh), (1, vec![(0, 4_000)]));
}

#[test]
fn type_and_unit_become_labels_in_place_of_those_exposed() {
    let (series, _) = Bench::new(LABELS).scrape(
        "# TYPE a_seconds counter\n# UNIT a_seconds seconds\na_seconds_total{__type__=\"x\",__unit__=\"y\",b=\"1\"} 1\n\
         # TYPE u unknown\n# UNIT u \nu{__type__=\"kept\"} 1\n\
         # TYPE h histogram\nh_bucket{le=\"+Inf\"} 1\nh_count 1\n# EOF\n",
    );
    assert_eq!(
        series,
        [
            r#"{__name__="a_seconds_total", __type__="counter", __unit__="seconds", b="1"}"#,
            r#"{__name__="u", __type__="kept"}"#,
            r#"{__name__="h_bucket", __type__="histogram", le="+Inf"}"#,
            r#"{__name__="h_count", __type__="histogram"}"#,
        ]
    );
}

#[test]
fn the_text_format_has_types_and_no_units() {
    let (series, _) = Bench::new(LABELS).scrape("a 1\n# TYPE b gauge\nb 1\n# TYPE c untyped\nc 1\n");
    assert_eq!(series, [r#"{__name__="a"}"#, r#"{__name__="b", __type__="gauge"}"#, r#"{__name__="c"}"#]);
}

#[test]
fn without_the_feature_nothing_is_added() {
    let (series, _) = Bench::new(ScrapeFeatures::default()).scrape("# TYPE b gauge\nb 1\n");
    assert_eq!(series, [r#"{__name__="b"}"#]);
}

/// The text of the line stays the same, but it denotes a different series.
#[test]
fn a_family_of_another_type_is_other_series_and_the_old_ones_end() {
    let mut bench = Bench::new(LABELS);
    let of = |metric_type: &str| format!("# TYPE a {metric_type}\na 1\n# TYPE b gauge\nb 1\n");
    assert_eq!(bench.scrape(&of("counter")).0.len(), 2);
    assert_eq!(bench.scrape(&of("counter")), (vec![], vec![]));
    let (fresh, ended) = bench.scrape(&of("gauge"));
    assert_eq!((fresh, ended), (vec![r#"{__name__="a", __type__="gauge"}"#.to_owned()], vec![0]));
    assert_eq!(bench.scrape(&of("gauge")), (vec![], vec![]));
    let (fresh, ended) = bench.scrape("a 1\n# TYPE b gauge\nb 1\n");
    assert_eq!((fresh, ended), (vec![r#"{__name__="a"}"#.to_owned()], vec![2]));
}

#[test]
fn a_unit_that_comes_or_goes_makes_another_series() {
    let mut bench = Bench::new(LABELS);
    let of = |unit: &str| format!("# TYPE a_s gauge\n# UNIT a_s {unit}\na_s 1\n# EOF\n");
    assert_eq!(bench.scrape(&of("")).0, [r#"{__name__="a_s", __type__="gauge"}"#]);
    assert_eq!(bench.scrape(&of("s")).0, [r#"{__name__="a_s", __type__="gauge", __unit__="s"}"#]);
    assert_eq!(bench.scrape(&of("s")).0, [""; 0]);
}

#[test]
fn a_gathered_histogram_has_its_own_type() {
    let mut bench = Bench::new(LABELS);
    let text = "# TYPE h histogram\nh_bucket{le=\"+Inf\"} 2\nh_count 2\nh_sum 1\n# TYPE g gauge\ng 1\n";
    let reading = bench.read("convert_classic_histograms_to_nhcb: true", text);
    let labels: Vec<_> = reading.fresh.iter().map(|fresh| fresh.labels.get_or_empty("__type__").to_owned()).collect();
    assert_eq!((labels, reading.histograms.fresh.len()), (vec!["histogram".to_owned(), "gauge".to_owned()], 1));
}

const FAMILIES: &str = "# HELP a A\n# TYPE a counter\na_total 1\n# HELP d D\n# TYPE d gauge\nd 1\nuntyped 1\n\
    # HELP h H\n# TYPE h histogram\nh_bucket{le=\"+Inf\"} 1\nh_count 1\nh_sum 1\n# HELP g G\n# TYPE g gauge\ng 1\n";

#[test]
fn metadata_is_listed_under_the_stored_names() {
    let rules = "metric_relabel_configs: [{source_labels: [__name__], regex: d, action: drop}, \
        {source_labels: [__name__], regex: '([ah].*)', target_label: __name__, replacement: 'new_$1'}]";
    for converts in [false, true] {
        let keys = format!("convert_classic_histograms_to_nhcb: {converts}, {rules}");
        let listed = Bench::new(ScrapeFeatures::default()).families(&keys, FAMILIES);
        assert_eq!(listed, ["g gauge G", "new_a counter A", "new_h histogram H"]);
    }
}

#[test]
fn relabelled_metadata_follows_changes_of_known_series() {
    let keys = "metric_relabel_configs: [{source_labels: [to], target_label: __name__}]";
    let mut bench = Bench::new(ScrapeFeatures::default());
    let both = "m{to=\"x\"} 1\nm{to=\"y\"} 1\n";
    assert_eq!(bench.families(keys, both), [""; 0]);
    assert_eq!(bench.families(keys, &format!("# HELP m old\n{both}")), ["x unknown old", "y unknown old"]);
    assert_eq!(bench.families(keys, &format!("# HELP m new\n{both}")), ["x unknown new", "y unknown new"]);
    assert_eq!(bench.families(keys, "# HELP m new\nm{to=\"y\"} 1\n"), ["y unknown new"]);
}

fn fresh_labels(reading: &ParsedBody) -> Vec<String> {
    reading.fresh.iter().map(|fresh| fresh.labels.without("job").without("instance").to_string()).collect()
}

#[test]
fn rules_select_series_by_their_current_metadata() {
    let keys = "convert_classic_histograms_to_nhcb: true, \
        metric_relabel_configs: [{source_labels: [__type__], regex: 'counter|histogram', action: keep}]";
    let mut bench = Bench::new(METADATA);
    assert_eq!(fresh_labels(&bench.read(keys, FAMILIES)), [r#"{__name__="a_total"}"#, r#"{__name__="h"}"#]);
    bench.cache.commit();

    let changed = FAMILIES.replace("a counter", "a gauge").replace("d gauge", "d counter");
    let reading = bench.read(keys, &changed);
    assert_eq!((fresh_labels(&reading), reading.known.len()), (vec![r#"{__name__="d"}"#.to_owned()], 1));
    assert_eq!(bench.cache.disappeared(), [SeriesHandle(0)]);

    bench.cache.forget(reading.slots[0]);
    let config = job("j", keys);
    let group = TargetGroup { targets: vec!["h:1".into()], ..TargetGroup::default() };
    let Ok(RelabelOutcome::Target(target)) = targets_of(&group, &config).remove(0) else { panic!("one target") };
    let rules = SampleRules { target: &target, config: &config, features: METADATA, drops: None };
    let body = Body { bytes: changed.as_bytes(), format: Format::Text, scraped_at: 9, now: 9, samples_max: 1_000 };
    assert_eq!(fresh_labels(&rules.read_forgotten(body, &mut bench.cache)), [r#"{__name__="h"}"#]);
}

#[test]
fn rules_change_metadata_but_actions_on_label_names_leave_it_alone() {
    let keys = "metric_relabel_configs: [\
        {source_labels: [__type__], regex: '', target_label: __type__, replacement: gauge}, \
        {source_labels: [__help__], target_label: __help__, replacement: '$1!'}, \
        {action: labelmap, regex: '__(type|help)__'}, {action: labelkeep, regex: '__name__|type|help'}]";
    let body = "# HELP a A\n# TYPE a counter\na_total{__help__=\"x\"} 1\nu{__type__=\"summary\"} 1\n";
    for (type_and_unit_labels, expected) in [
        (false, [r#"{__name__="a_total"}"#, r#"{__name__="u"}"#]),
        (true, [r#"{__name__="a_total", __type__="counter"}"#, r#"{__name__="u", __type__="gauge"}"#]),
    ] {
        let mut bench = Bench::new(ScrapeFeatures { type_and_unit_labels, ..METADATA });
        assert_eq!(fresh_labels(&bench.read(keys, body)), expected);
        bench.cache.commit();
        assert_eq!(bench.families(keys, body), ["a counter A!", "u gauge !"]);
    }
}
