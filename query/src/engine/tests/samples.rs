//! Tests of reading raw samples for other stores.

use pharos_model::matcher::MatchOp;
use pharos_model::sample::stale_nan;
use pharos_model::{Matcher, TimeRange};

use super::*;

#[test]
fn samples_come_with_staleness_markers_and_both_ends() {
    let source = series(2);
    let ended = LabelSet::from_pairs([("__name__", "n")]);
    source.append(&ended, [Sample { ts: 30_000, value: 1.0 }, Sample { ts: 40_000, value: stale_nan() }]);
    let engine = engine(source, EngineOptions { max_samples: 1, ..EngineOptions::default() });
    let read = |matchers: Vec<Matcher>, range| {
        let tenant = TenantId::anonymous();
        let read = engine.samples(&tenant, matchers, range, QueryOptions::default());
        let Value::Matrix(series) = block_on(read).unwrap().value else { panic!("no matrix") };
        let times = |series: &Series| series.samples.iter().map(|sample| sample.ts / 1000).collect::<Vec<_>>();
        let lines = series.iter().map(|series| format!("{} {:?}", series.labels, times(series)));
        lines.collect::<Vec<_>>()
    };
    let everything = Matcher::new(MatchOp::Regex, "__name__", ".*").unwrap();
    let all = [
        r#"{__name__="m", i="0"} [20, 30, 40]"#,
        r#"{__name__="m", i="1"} [20, 30, 40]"#,
        r#"{__name__="n"} [30, 40]"#,
    ];
    let range = TimeRange::new(20_000, 40_000);
    assert_eq!(read(vec![everything], range), all);
    assert_eq!(read(Vec::new(), range), all);
    assert_eq!(read(vec![Matcher::equal("i", "")], range), all[2..]);
    assert_eq!(read(vec![Matcher::equal("i", "")], TimeRange::ALL), all[2..]);
    assert_eq!(read(vec![Matcher::equal("i", "")], TimeRange::new(40_001, 50_000)), [""; 0]);
}
