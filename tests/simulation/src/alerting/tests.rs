//! Runs the histories of alerts. [`crate::harness`] lists the variables.

use std::hash::{DefaultHasher, Hash, Hasher};

use tracing::info;

use super::check::Oracle;
use super::generate::generate;
use super::plan::Plan;
use super::run::run;
use super::timeline::timeline;
use crate::cluster::Violation;
use crate::harness::{self, History};

impl History for Plan {
    const TEST: &str = "alerting::tests::alerts_match_an_undisturbed_node";

    fn of_seed(seed: u64) -> Self {
        generate(seed)
    }

    fn run(&self) -> Result<String, Violation> {
        let config_folder = tempfile::tempdir().expect("there is a temporary directory");
        let (cluster, reference) = run(self, config_folder.path())?;

        let oracle = Oracle { plan: self, cluster: &cluster, reference: &reference };
        let findings = oracle.findings();
        let timeline = timeline(&oracle, &findings);
        if !findings.is_empty() {
            let texts = Vec::from_iter(findings.iter().map(|it| format!("{} at {} s", it.text, it.second)));
            return Err(format!("{}\n\n{timeline}", texts.join("; ")));
        }
        info!("the run has ended:\n{timeline}");

        let mut digest = DefaultHasher::new();
        cluster.hash(&mut digest);
        let pages = cluster.changes().filter(|change| change.is_firing && !change.alert.is_built_in()).count();
        Ok(format!("pages: {pages}, digest: {}", digest.finish()))
    }

    fn parts(&self) -> usize {
        self.faults.len() + self.rules.len()
    }

    fn without(&self, part: usize) -> Self {
        let mut shorter = self.clone();
        if let Some(rule) = part.checked_sub(self.faults.len()) {
            let rule = shorter.rules.remove(rule);
            shorter.symptoms.retain(|symptom| symptom.rule != rule);
        } else {
            shorter.faults.remove(part);
        }
        shorter
    }

    fn describe(&self) -> String {
        format!("seed {}, {} machines, scrapes every {} s:", self.seed, self.machines, self.scrape_seconds)
    }
}

#[test]
fn alerts_match_an_undisturbed_node() {
    harness::run_seeds::<Plan>();
}

#[test]
fn histories_that_once_failed_pass() {
    harness::run_kept::<Plan>("alerting-histories");
}

#[test]
fn a_seed_determines_its_notifications() {
    let summary = || harness::run_alone(&generate(1)).unwrap();
    let first = summary();
    assert_eq!(first, summary());
    // If no rule ever fired, every history would pass.
    assert!(!first.contains("pages: 0,"), "{first}");
}
