//! Which plans finish on the caller's thread, and that the others continue where they stopped.

use super::*;

fn one_thread() -> EngineOptions {
    EngineOptions { parallelism: 1, ..EngineOptions::default() }
}

/// A clock that advances by a fixed time whenever it is read.
#[derive(Debug)]
struct Ticking(Duration, AtomicUsize);

impl Clock for Ticking {
    fn now_ms(&self) -> TimestampMs {
        0
    }

    fn monotonic(&self) -> Duration {
        self.0 * self.1.fetch_add(1, Ordering::Relaxed) as u32
    }
}

#[test]
fn only_plans_of_bounded_cost_finish_inline() {
    let source = series(3);
    source.append(&LabelSet::from_pairs([("__name__", "dense")]), (0..5_000).map(|ts| Sample { ts, value: 1.0 }));
    let engine = engine(source, one_thread());
    for (text, inline) in [
        ("sum(rate(m[1m])) * 2", 1),
        ("count_over_time(dense[1m])", 0),
        ("max_over_time(m[1m:1s])", 0),
        (r#"label_join(m, "j", "", "i")"#, 0),
    ] {
        engine.metrics.inline_plans.reset();
        range(&engine, text).unwrap();
        assert_eq!(engine.metrics.inline_plans.get(), inline, "{text}");
    }
}

#[test]
fn a_plan_gives_the_same_result_wherever_its_time_runs_out() {
    let text = "sum by (i) (rate(m[1m])) / on (i) (m + 1) or m";
    let expected = range(&engine(series(20), one_thread()), text).unwrap();
    let mut inline = Vec::new();
    for readings in (1..400).step_by(3).chain([100_000]) {
        let clock = Ticking(Duration::from_millis(1) / readings, AtomicUsize::new(0));
        let engine = Engine::new(Arc::new(series(20)), one_thread(), Arc::new(clock)).unwrap();
        let outcome = range(&engine, text).unwrap();
        assert_eq!(outcome.value, expected.value, "after {readings} readings");
        assert_eq!(outcome.stats.total_queryable_samples, expected.stats.total_queryable_samples);
        inline.push(engine.metrics.inline_plans.get());
    }
    assert_eq!((inline.first(), inline.last()), (Some(&0), Some(&1)));
}
