//! Runs the histories of samples. [`crate::harness`] lists the variables.

use crate::cluster::Violation;
use crate::harness::{self, History, run_alone};
use crate::plan::Plan;
use crate::run::run;

impl History for Plan {
    const TEST: &str = "tests::nodes_keep_their_promises";

    fn of_seed(seed: u64) -> Self {
        Self::of(seed)
    }

    fn run(&self) -> Result<String, Violation> {
        run(self).map(|summary| format!("{summary:?}"))
    }

    fn parts(&self) -> usize {
        self.steps.len()
    }

    fn without(&self, part: usize) -> Self {
        let mut shorter = self.clone();
        shorter.steps.remove(part);
        shorter
    }

    fn describe(&self) -> String {
        let steps: String = self.steps.iter().enumerate().map(|(at, step)| format!("\n  {at}. {step:?}")).collect();
        format!("seed {}, {} machines:{steps}", self.seed, self.machines)
    }
}

#[test]
fn nodes_keep_their_promises() {
    harness::run_seeds::<Plan>();
}

#[test]
fn histories_that_once_failed_pass() {
    harness::run_kept::<Plan>("histories");
}

#[test]
fn five_nodes_lose_two_an_hour_apart_with_the_default_delay_of_repairs() {
    let history = include_str!("../histories/five-nodes-lose-two-for-good.json");
    let history = history.replace(r#"{"seconds": 10}"#, r#"{"seconds": 1800}"#);
    let plan = Plan { repair_seconds: None, ..serde_json::from_str(&history).unwrap() };
    println!("{}", run_alone(&plan).unwrap());
}

#[test]
fn a_seed_determines_its_run_and_runs_verify_samples() {
    let summaries = || [3, 4].map(|seed| run_alone(&Plan::of(seed)).unwrap());
    let first = summaries();
    assert_eq!(first, summaries());
    // If the model required no sample, every history would pass.
    assert!(first.iter().any(|summary| !summary.contains("verified_samples: 0,")), "{first:?}");
}
