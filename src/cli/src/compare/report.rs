//! What the checks have found, as text, as JSON and as an exit code.

use std::collections::BTreeMap;
use std::io;
use std::process::ExitCode;

use pharos_model::BlockSpan;
use serde::Serialize;
use serde_json::json;

use super::refusal::Unanswered;
use crate::output::Output;
use crate::table::time;

const EXIT_DIFFERENT: u8 = 3;
/// After this many failed requests of one check, a struggling server is left alone.
const FAILURES_MAX: usize = 3;
/// The number of metrics, rules or receivers that one line names.
const NAMES_MAX: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Check {
    Settings,
    Targets,
    Rules,
    History,
    Results,
    Selectors,
    Alerts,
    Notifications,
}

impl Check {
    pub(super) const ALL: [Self; 8] = [
        Self::Settings,
        Self::Targets,
        Self::Rules,
        Self::History,
        Self::Results,
        Self::Selectors,
        Self::Alerts,
        Self::Notifications,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Settings => "settings",
            Self::Targets => "targets",
            Self::Rules => "rules",
            Self::History => "history",
            Self::Results => "results",
            Self::Selectors => "selectors",
            Self::Alerts => "alerts",
            Self::Notifications => "notifications",
        }
    }
}

/// The result of one check.
#[derive(Debug, Default, Serialize)]
pub(super) struct Findings {
    pub equal: usize,
    /// The queries that return nothing on both sides, which is no evidence.
    pub empty: usize,
    differences: Vec<Difference>,
    pub not_checked: Vec<String>,
    /// What only Pharos has, and what therefore does not stand in the way of a switch.
    pub notes: Vec<String>,
    /// What was compared, where the name of the check does not say it.
    pub coverage: Vec<String>,
    failures: usize,
    #[serde(skip)]
    is_skipped: bool,
}

#[derive(Debug, Serialize)]
struct Difference {
    text: String,
    remedy: &'static str,
}

impl Findings {
    pub(super) fn skipped() -> Self {
        Self { not_checked: vec!["--skip names it".to_owned()], is_skipped: true, ..Self::default() }
    }

    pub(super) fn differ(&mut self, text: String, remedy: &'static str) {
        self.differences.push(Difference { text, remedy });
    }

    /// Counts one thing as equal, unless there is a text that describes its difference.
    pub(super) fn count(&mut self, difference: Option<String>, remedy: &'static str) {
        match difference {
            Some(text) => self.differ(text, remedy),
            None => self.equal += 1,
        }
    }

    /// Returns the answer about `subject`, or records why there is none.
    pub(super) fn record<T>(&mut self, subject: &str, answer: Result<T, Unanswered>) -> Option<T> {
        match &answer {
            Ok(_) => {}
            Err(error @ Unanswered::Rejected(_)) => {
                self.differ(
                    format!("{subject}: {error}"),
                    "Enable the feature or raise the limit that the error names, or rewrite the query.",
                );
            }
            Err(error) => {
                self.failures += usize::from(matches!(error, Unanswered::Failed(_)));
                self.not_checked.push(format!("{subject}: {error}"));
            }
        }
        answer.ok()
    }

    pub(super) fn has_failed_often(&self) -> bool {
        self.failures >= FAILURES_MAX
    }

    /// Returns whether the check must end early, and records that.
    pub(super) fn gives_up(&mut self) -> bool {
        let rest = "the rest: try a later --since or a longer --timeout".to_owned();
        if self.has_failed_often() && !self.not_checked.contains(&rest) {
            self.not_checked.push(rest);
        }
        self.has_failed_often()
    }

    pub(super) fn text(&self, check: Check) -> String {
        let counts = [
            (self.differences.len(), "different"),
            (self.equal, "equal"),
            (self.empty, "empty on both sides"),
            (self.not_checked.len(), "not checked"),
        ];
        let counts = Vec::from_iter(
            counts.iter().filter(|(count, _)| *count > 0).map(|(count, kind)| format!("{count} {kind}")),
        );
        let summary = if counts.is_empty() { "nothing to compare".to_owned() } else { counts.join(", ") };
        let mut lines = vec![format!("{}: {summary}", check.name())];
        let mut by_remedy = BTreeMap::<_, Vec<_>>::new();
        for Difference { text, remedy } in &self.differences {
            by_remedy.entry(remedy).or_default().push(format!("  {text}"));
        }
        for (remedy, texts) in by_remedy {
            lines.extend(texts);
            lines.push(format!("    Remedy: {remedy}"));
        }
        lines.extend(self.not_checked.iter().map(|reason| format!("  not checked: {reason}")));
        lines.extend(self.notes.iter().map(|note| format!("  note: {note}")));
        lines.extend(self.coverage.iter().map(|covered| format!("  covered: {covered}")));
        lines.join("\n")
    }
}

/// Lists the first names, and says how many more there are.
pub(super) fn some_of(names: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let mut names = names.into_iter();
    let shown = Vec::from_iter(names.by_ref().take(NAMES_MAX).map(|name| name.as_ref().to_owned())).join(", ");
    match names.count() {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

/// Prints the verdict. There is no range if the checks of samples were skipped.
pub(super) fn conclude(all: &[(Check, Findings)], range: Option<BlockSpan>, output: Output) -> io::Result<ExitCode> {
    let sum = |count: fn(&Findings) -> usize| all.iter().map(|(_, found)| count(found)).sum::<usize>();
    let differences = sum(|found| found.differences.len());
    let not_checked = sum(|found| found.not_checked.len());
    // Any two servers have some equal settings, so those are evidence only if nothing else was asked for.
    let others = Vec::from_iter(all.iter().filter(|(check, found)| *check != Check::Settings && !found.is_skipped));
    let evidence = if others.is_empty() { sum(|found| found.equal) } else { others.iter().map(|it| it.1.equal).sum() };

    let (code, verdict) = if sum(|found| found.failures) > 0 {
        (1, "A server has failed, so the comparison is incomplete.")
    } else if differences > 0 {
        (EXIT_DIFFERENT, "The systems differ.")
    } else if evidence == 0 {
        (1, "Nothing could be compared.")
    } else if not_checked > 0 {
        (0, "No difference was found, but not everything could be checked.")
    } else {
        (0, "No difference was found.")
    };
    let checks = BTreeMap::from_iter(all.iter().map(|(check, found)| (check.name(), found)));
    let range = range.map(|range| json!({"start": time(range.start_ms), "end": time(range.end_ms)}));
    let data = json!({"checks": checks, "differences": differences, "not_checked": not_checked, "range": range});
    output.result(&data, format_args!("\n{verdict}"))?;
    Ok(ExitCode::from(code))
}
