//! A model-based test of stored history. It applies random sequences of writes, late samples, imports, deletions,
//! retention, sealing, compaction and downsampling to two partitions, with crashes, restarts and changed settings.
//! After every step it compares the queries at every resolution with a plain model.
//!
//! `PROPTEST_CASES=20000 make t CRATE=storage ONLY=history_tests` runs it for longer.

mod model;
mod operations;
mod queries;
mod world;

use proptest::prelude::*;

use world::World;

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const DAY_MS: i64 = 24 * HOUR_MS;
const PARTITIONS: usize = 2;
/// The number of series in each partition. They are identified by their index.
const SERIES: usize = 3;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn random_histories_match_the_model_at_every_resolution(
        settings in operations::settings(),
        operations in operations::sequence(),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let mut world = World::new(settings);
            for operation in operations {
                world.apply(operation).await;
            }
        });
    }
}
