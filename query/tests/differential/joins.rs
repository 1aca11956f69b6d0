//! Forces joins onto workers that die meanwhile. The expressions of the other tests rarely have a join that can run there.

use fastrand::Rng;

use crate::Tally;
use crate::case::{Case, Workers, WorkersOutcome};
use crate::data::{Data, ValuePattern};
use crate::generate::{Dialect, Generator};

const JOINS_PER_SEED: usize = 50;
/// Every worker reads some of this many partitions, so the death of any one matters.
const PARTITIONS: usize = 7;
/// A part of each error that a join can have.
const ERRORS: [&str; 3] = ["found duplicate series", "must be explicit", "must ensure unique matches"];

/// The outcomes of the queries that both ran a join on the workers and lost one of them.
#[derive(Debug, Default)]
pub(crate) struct Coverage {
    results: usize,
    errors: [usize; ERRORS.len()],
}

impl Coverage {
    pub(crate) fn is_complete(&self) -> bool {
        self.results > 0 && !self.errors.contains(&0)
    }

    fn count(&mut self, run: &WorkersOutcome) {
        if run.broadcast_joins == 0 || run.deaths == 0 {
            return;
        }
        match &run.outcome {
            Ok(_) => self.results += 1,
            Err(error) => {
                let text = error.to_string();
                for (count, kind) in self.errors.iter_mut().zip(ERRORS) {
                    *count += usize::from(text.contains(kind));
                }
            }
        }
    }
}

/// Compares the joins of one seed with the reference evaluator.
pub(crate) async fn run(seed: u64, tally: &mut Tally, coverage: &mut Coverage) {
    let mut rng = Rng::with_seed(seed);
    let data = Data::random(&mut rng, ValuePattern::Wild);
    let mut outcomes = Vec::new();
    for _ in 0..JOINS_PER_SEED {
        let text = Generator::new(&mut rng, Dialect::Today).join_for_workers();
        let case = Case { partitions: PARTITIONS, ..Case::random(&mut rng, text, ValuePattern::Wild) };

        let run = case.run_workers(&data, Workers { has_deaths: true, broadcasts_joins: true }).await;
        coverage.count(&run);
        let verdict = case.verdict_with(&data, run.outcome).await;
        outcomes.push((case, verdict));
    }
    tally.take_outcomes(seed, &data, outcomes);
}
