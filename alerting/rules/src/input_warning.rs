//! What a rule knows about the samples that it could not read. A warning is only shown.

/// Maximum number of warnings that a rule keeps. The most severe are kept.
const WARNINGS_MAX: usize = 10;

/// The kinds of warnings, from the most severe to the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum InputWarningKind {
    /// An emergency evaluation has left out results, because it lacks their input.
    Withheld,
    /// An alert has not started or ended, because its input is in doubt.
    Held,
    /// Samples were not stored, or are lost, expired, hidden by a limit, or in a store that did not respond.
    Missing,
    /// Downsampled data stood in for expired samples.
    Estimated,
    /// `drop.yml` may drop series that the rule would read. An operator has asked for that.
    Dropped,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InputWarning {
    pub kind: InputWarningKind,
    pub text: String,
}

impl InputWarning {
    pub fn is_about_incomplete_input(&self) -> bool {
        matches!(self.kind, InputWarningKind::Withheld | InputWarningKind::Held | InputWarningKind::Missing)
    }
}

/// Returns the warnings that a rule keeps, with the most severe first.
pub(crate) fn most_severe(mut warnings: Vec<InputWarning>) -> Vec<InputWarning> {
    warnings.sort();
    warnings.dedup();
    warnings.truncate(WARNINGS_MAX);
    warnings
}
