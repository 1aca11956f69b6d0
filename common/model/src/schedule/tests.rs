use proptest::prelude::*;

use super::*;
use crate::labels::LabelSet;
use crate::matcher::all_match;

const ERA_MS: i64 = 100;

fn target(job: u8, instance: Option<u8>) -> SpreadTarget {
    SpreadTarget { job: format!("j{job}"), instance: instance.map(|instance| format!("i{instance}")) }
}

fn series(name: &str, job: u8, instance: u8, id: u32) -> LabelSet {
    let job = format!("j{job}");
    let instance = format!("i{instance}");
    let id = id.to_string();
    LabelSet::from_pairs([("__name__", name), ("job", &job), ("instance", &instance), ("id", &id)])
}

fn era(number: usize, partitions: u16, spread: Vec<SpreadTarget>) -> Era {
    let spread = BTreeMap::from_iter((!spread.is_empty()).then(|| ("anonymous".to_owned(), spread.into())));
    Era { from_ms: number as i64 * ERA_MS, partitions, spread }
}

fn wide(founding: u16, later: impl IntoIterator<Item = Era>) -> Layouts {
    Schedule::new(founding, later.into_iter().collect()).of_wide_tenant(&TenantId::anonymous())
}

/// Generates histories of growth and spreading, for wide tenants and for tenants on a shard.
fn histories() -> impl Strategy<Value = Layouts> {
    let targets = prop::collection::vec((0..2u8, prop::option::of(0..3u8)), 0..3);
    let changes = prop::collection::vec((0..7u16, targets), 0..4);
    (1..6u16, changes, prop::option::of(prop::collection::vec(any::<u16>(), 1..4))).prop_map(
        |(founding, changes, shard)| {
            let mut count = founding;
            let mut later = Vec::new();
            for (added, targets) in changes {
                count += added;
                later.push(era(later.len() + 1, count, targets.into_iter().map(|it| target(it.0, it.1)).collect()));
            }
            let shard = shard.map(|shard| BTreeSet::from_iter(shard.iter().map(|it| it % count)).into_iter().collect());
            let registered = Layout::new(count, shard).unwrap();
            Schedule::new(founding, later.into()).of_tenant(&TenantId::anonymous(), registered)
        },
    )
}

proptest! {
    #[test]
    fn the_reader_of_a_series_finds_each_of_its_samples(
        layouts in histories(),
        (job, instance, id) in (0..3u8, 0..4u8, any::<u32>()),
        (start_ms, length_ms, dividing_ms) in (0..400i64, 0..400i64, 0..400i64),
        fixed_labels in 0..3usize,
    ) {
        let tenant = TenantId::anonymous();
        let labels = series("m", job, instance, id);
        let fixed = ["job", "instance"].into_iter().take(fixed_labels);
        let matchers: Vec<Matcher> = fixed.map(|name| Matcher::equal(name, labels.get_or_empty(name))).collect();
        prop_assert!(all_match(&matchers, &labels));
        let range = TimeRange::new(start_ms, start_ms + length_ms);
        let era = layouts.schedule().era_at(dividing_ms);
        let reader = layouts.in_era(era).of_series(&tenant, &labels);
        prop_assert!(layouts.in_era(era).contains(reader));
        prop_assert!(layouts.in_era(era).of_matchers(&tenant, &matchers).is_none_or(|only| only == reader));
        let reads = layouts.reads_of(era, reader, &matchers, range);
        let pruned = layouts.partitions_of(&matchers, range);
        for ts in range.start_ms..=range.end_ms {
            let home = layouts.at(ts).of_series(&tenant, &labels);
            let finds = |read: &&PartitionRead| {
                let has_job = read.jobs.as_ref().is_none_or(|jobs| jobs.contains(labels.get_or_empty("job")));
                read.partition == home && read.range.contains(ts) && has_job
            };
            prop_assert_eq!(reads.iter().filter(finds).count(), 1, "{} in {:?}", ts, reads);
            prop_assert!(pruned.contains(&home) && layouts.newest().contains(home));
            prop_assert!(home == reader || !layouts.is_uniform(era, &matchers, range));
        }
    }

    #[test]
    fn a_new_era_moves_no_earlier_sample(layouts in histories(), id in any::<u32>(), ts in -100..500i64) {
        let Schedule { founding, later } = layouts.schedule();
        let longer = later.iter().cloned().chain([era(5, 100, vec![target(0, None)])]).collect();
        let longer = Schedule::new(*founding, longer).of_tenant(&layouts.tenant, layouts.registered.clone());
        let labels = series("m", 0, id as u8, id);
        prop_assert_eq!(longer.at(ts).of_series(&layouts.tenant, &labels), layouts.at(ts).of_series(&layouts.tenant, &labels));
    }

    #[test]
    fn the_partitions_with_data_find_every_sample_in_all_eras(
        layouts in histories(),
        samples in prop::collection::vec((0..3u8, 0..4u8, any::<u32>(), 0..400i64), 1..12),
    ) {
        let home = |layouts: &Layouts, &(job, instance, id, ts): &(u8, u8, u32, i64)| {
            layouts.at(ts).of_series(&TenantId::anonymous(), &series("m", job, instance, id)).0
        };
        let found: BTreeSet<u16> = samples.iter().map(|sample| home(&layouts, sample)).collect();
        let registered = Layout::new(layouts.schedule().partitions(), Some(found.into_iter().collect())).unwrap();
        let derived = layouts.schedule().clone().of_tenant(&layouts.tenant, registered);
        prop_assert!(samples.iter().all(|sample| home(&derived, sample) == home(&layouts, sample)));
    }
}

#[test]
fn after_growth_by_a_whole_factor_each_new_partition_has_one_reader() {
    let layouts = wide(24, [era(1, 96, Vec::new())]);
    let reads = layouts.reads_of(0, PartitionId(5), &[], TimeRange::new(0, 200));
    let reads: Vec<_> = reads.iter().map(|read| (read.partition.0, read.range.start_ms, read.range.end_ms)).collect();
    assert_eq!(reads, [(5, 0, 99), (20, 100, 200), (21, 100, 200), (22, 100, 200), (23, 100, 200)]);
}

#[test]
fn spreading_a_target_changes_no_other_tenant() {
    let schedule = Schedule::new(24, [era(1, 24, vec![target(0, Some(0))])].into());
    let of = |tenant| schedule.clone().of_wide_tenant(&TenantId::new(tenant).unwrap());
    assert_eq!(["anonymous", "other"].map(|it| of(it).is_uniform(0, &[], TimeRange::ALL)), [false, true]);
    assert_eq!(["anonymous", "other"].map(|it| of(it).changes().len()), [2, 1]);
}

#[test]
fn a_spread_target_is_even_and_keeps_histograms_together() {
    let tenant = TenantId::anonymous();
    let layout = wide(24, [era(1, 24, vec![target(0, Some(0))])]).newest();
    let mut counts = [0; 24];
    for id in 0..48_000 {
        counts[usize::from(layout.of_series(&tenant, &series("m", 0, 0, id)).0)] += 1;
    }
    assert!(counts.iter().all(|count| (1850..2150).contains(count)), "{counts:?}");
    for id in 0..20 {
        let bucket = series("m_bucket", 0, 0, id).to_builder().set("le", "1").build();
        let family = [bucket, series("m_sum", 0, 0, id), series("m_count", 0, 0, id)];
        assert!(
            family.iter().all(|it| layout.of_series(&tenant, it) == layout.of_series(&tenant, &series("m", 0, 0, id)))
        );
    }
}

#[test]
fn the_key_of_a_spread_series_is_pinned() {
    assert_eq!(crate::partition::spread_key(&TenantId::anonymous(), &series("m", 0, 0, 7)), 3_388_434_540_171_638_055);
}

#[test]
fn a_void_era_routes_nothing_and_a_later_change_may_start_before_it() {
    let era = |from_ms, partitions| Era { from_ms, partitions, spread: Default::default() };
    let changes = |schedule: &Schedule| {
        let layouts = schedule.clone().of_wide_tenant(&TenantId::anonymous());
        Vec::from_iter(layouts.changes().into_iter().map(|(era, layout)| (era, layout.width())))
    };
    let grown = Schedule::new(2, [era(100, 4), era(900, 64)].into());
    assert_eq!((grown.newest_change(), grown.cancellation()), (2, Some(era(900, 4))));

    let cancelled = Schedule::new(2, [era(100, 4), era(900, 64), era(900, 4)].into());
    assert_eq!((changes(&cancelled), cancelled.partitions()), (vec![(0, 2), (1, 4)], 64));
    assert_eq!(cancelled.cancellation(), Some(era(100, 2)));

    let regrown = Schedule::new(2, [era(100, 4), era(900, 64), era(900, 4), era(300, 8)].into());
    assert_eq!(changes(&regrown), [(0, 2), (1, 4), (4, 8)]);
    assert_eq!([299, 300, 900].map(|ts| regrown.era_at(ts)), [1, 4, 4]);
    assert_eq!(Schedule::new(2, [era(100, 4), era(100, 2)].into()).cancellation(), None);
}
