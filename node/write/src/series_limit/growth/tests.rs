use std::ops::Range;
use std::time::Duration;

use super::*;
use crate::series_limit::{Counts, GlobalLimits, LabelValue, Ledger, Verdict};

/// A tenant with a limit of 1,000 series, of which `stable` has some.
#[derive(Default)]
struct Bench {
    watch: GrowthWatch,
    stored: Vec<LabelSet>,
    now_ms: TimestampMs,
}

impl Bench {
    fn with_stable(series: usize) -> Self {
        Self { stored: of("stable", "other", 0..1, 0..series), ..Self::default() }
    }

    /// Admits series in rounds, as the router does. Returns how many were refused.
    fn offer(&mut self, mut series: Vec<LabelSet>) -> usize {
        let tenant = TenantId::anonymous();
        let mut refused = 0;
        let mut is_repeat = false;
        while !series.is_empty() {
            let mut usage = self.count(&series);
            self.watch.note_count(&tenant, &usage, self.now_ms);
            if usage.is_near_limit(series.len()) {
                let new: Vec<_> = series.iter().collect();
                let unexplained = self.watch.note_new(&tenant, &usage, &new, self.now_ms);
                let sample = ValueSample::from_series(&unexplained);
                let values = sample.values();
                let known = (0..values.len()).filter(|at| self.has(&values[*at])).collect();
                self.watch.note_values(&tenant, &sample, &known, self.now_ms);
                if !std::mem::replace(&mut is_repeat, true) {
                    self.watch.note_jobs(&tenant, &usage, &new);
                }
                usage.offenders = self.watch.offenders(&tenant, &usage);
            }

            let (verdicts, _) = Ledger::default().decide(&tenant, &usage, series.iter(), Duration::ZERO);
            for (labels, verdict) in std::mem::take(&mut series).into_iter().zip(verdicts) {
                match verdict {
                    Verdict::Admit => self.stored.push(labels),
                    Verdict::Wait => series.push(labels),
                    Verdict::Refuse => {
                        self.watch.note_refused(&tenant, &usage, &labels, self.now_ms);
                        refused += 1;
                    }
                }
            }
        }
        refused
    }

    fn count(&self, new: &[LabelSet]) -> Usage {
        let mut counts = Counts { series: self.stored.len() as u64, ..Counts::default() };
        new.iter().for_each(|labels| counts.add_to_metric(labels.metric_name().unwrap(), 0));
        self.stored.iter().for_each(|labels| counts.add_to_metric(labels.metric_name().unwrap(), 1));
        let limits = GlobalLimits { series: Some(1000), series_per_metric: None };
        Usage { limits, counts, counted_at: Duration::ZERO, nodes: 1, offenders: Vec::new() }
    }

    fn has(&self, [metric, name, value]: &LabelValue) -> bool {
        self.stored.iter().any(|it| it.get_or_empty("__name__") == metric && it.get_or_empty(name) == value)
    }

    fn blamed(&mut self) -> Vec<String> {
        let refusals = self.watch.recent_refusals(self.now_ms);
        refusals.iter().filter(|it| !it.metric.is_empty()).map(Offender::to_string).collect()
    }
}

/// Returns a series for each pod and each value of the label `id`.
fn of(metric: &str, job: &str, pods: Range<usize>, ids: Range<usize>) -> Vec<LabelSet> {
    let series = |pod: usize, id: usize| {
        let pod = pod.to_string();
        let id = id.to_string();
        LabelSet::from_pairs([("__name__", metric), ("job", job), ("instance", &pod), ("uid", &pod), ("id", &id)])
    };
    pods.flat_map(|pod| ids.clone().map(move |id| series(pod, id))).collect()
}

#[test]
fn a_burst_leaves_a_tenth_of_the_limit_to_other_metrics_and_jobs() {
    let mut bench = Bench::with_stable(600);
    assert_eq!(bench.offer(of("requests", "shop", 0..2, 0..500)), 700);
    assert_eq!(bench.blamed(), [r#"label "id" of metric "requests" in job "shop""#]);
    assert_eq!(bench.offer([of("requests", "blog", 0..1, 0..40), of("stable", "other", 1..2, 0..50)].concat()), 0);

    bench.now_ms += QUIET_MS as i64;
    assert_eq!(bench.blamed(), [""; 0]);
}

#[test]
fn a_label_that_explodes_in_many_jobs_is_refused_in_all() {
    let mut bench = Bench::with_stable(600);
    assert_eq!(bench.offer((0..20).flat_map(|job| of("requests", &job.to_string(), 0..1, 0..50)).collect()), 700);
    assert_eq!(bench.blamed(), [r#"label "id" of metric "requests""#]);
}

#[test]
fn a_slow_leak_in_many_metrics_is_stopped_and_dated() {
    let mut bench = Bench::with_stable(600);
    let metrics: Vec<_> = (0..10).map(|number| format!("m{number}")).collect();
    for id in 0..50 {
        bench.now_ms = 3_600_000 + id as i64 * 15_000;
        bench.offer(metrics.iter().flat_map(|metric| of(metric, "shop", 0..1, id..id + 1)).collect());
    }
    assert_eq!((bench.stored.len(), bench.blamed().len()), (900, 10));
    assert_eq!(bench.watch.recent_refusals(bench.now_ms)[0].since_ms, Some(3_600_000));
}

#[test]
fn a_rollout_blames_no_metric_even_if_it_reaches_the_limit() {
    let mut bench = Bench::default();
    assert_eq!(bench.offer(of("durations", "shop", 0..20, 0..30)), 0);
    assert_eq!(bench.offer(of("durations", "shop", 20..40, 0..30)), 200);
    assert_eq!(bench.blamed(), [""; 0]);
    assert_eq!(bench.watch.recent_refusals(0).len(), 1, "the tenant is told about its limit");
}

#[test]
fn an_offender_that_is_found_late_leaves_room_too() {
    let mut bench = Bench::with_stable(950);
    for id in 0..100 {
        bench.offer(of("requests", "shop", 0..1, id..id + 1));
    }
    assert!((960..975).contains(&bench.stored.len()), "{}", bench.stored.len());
}
