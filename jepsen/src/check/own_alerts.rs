//! The alerts that are shipped for Pharos itself fire for the trouble that they are about.

use std::collections::{BTreeMap, BTreeSet};

use super::Verdict;

/// A fault, and the alert that tells of it.
const REPORTED_BY: [(&str, &str); 10] = [
    ("kill", "PharosDown"),
    ("pause", "PharosDown"),
    ("leader-alone", "PharosNoMajority"),
    ("disk-full", "PharosDiskNearlyFull"),
    ("full-restart", "PharosCheckpointsFailing"),
    ("clock", "PharosClockWrong"),
    ("damaged-log", "PharosLogDamaged"),
    ("damaged-checkpoints", "PharosDataDamaged"),
    ("expired-certificate", "PharosCertificateExpires"),
    ("undeletable", "PharosObjectStoreFailing"),
];

/// `faults` says how often each has struck.
pub fn check(faults: &BTreeMap<String, u64>, fired: &BTreeSet<String>) -> Verdict {
    let mut verdict = Verdict::new("own alerts");
    let struck: Vec<_> = REPORTED_BY.into_iter().filter(|(fault, _)| faults.contains_key(*fault)).collect();
    for (fault, alert) in struck.iter().filter(|(_, alert)| !fired.contains(*alert)) {
        verdict.violate("silent", || format!("{alert} did not fire for {fault}; these did: {fired:?}"));
    }
    verdict.count("kinds of faults", struck.len());
    verdict.count("alerts that fired", fired.len());
    verdict.unknown_if(struck.is_empty());
    verdict
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nemesis::Fault;

    #[test]
    fn a_fault_whose_alert_is_silent_is_a_violation() {
        let faults = BTreeMap::from([("kill".to_owned(), 2), ("clock".to_owned(), 1), ("loss".to_owned(), 1)]);
        assert_eq!(check(&faults, &BTreeSet::from(["PharosDown".to_owned()])).violated("silent"), 1);
    }

    #[test]
    fn all_faults_and_alerts_exist() {
        let rules = include_str!("../../../deploy/pharos-alerts.yml");
        for (fault, alert) in REPORTED_BY {
            assert!(Fault::named(fault).is_some() && rules.contains(&format!("alert: {alert}\n")), "{fault}: {alert}");
        }
    }
}
