//! Finds the kind of a warning that another server has sent. The query API and the messages between nodes carry only
//! its text.

use super::{
    ALL_DROPPED, DOWNSAMPLED, EXPIRED, IMPORTING, LOST_FILE, PARTIAL, PROMQL, SOME_DROPPED, TRUNCATED, UNDERCOUNT,
    Warning, WarningKind,
};

/// The first match counts. Only beginnings are compared, because the rest may quote label values and errors.
const BEGINNINGS: [(&str, WarningKind); 13] = [
    (PARTIAL, WarningKind::Partial),
    ("remote_read: ", WarningKind::RemoteStore),
    (IMPORTING, WarningKind::Importing),
    (LOST_FILE, WarningKind::LostFile),
    (DOWNSAMPLED, WarningKind::Downsampled),
    (EXPIRED, WarningKind::Expired),
    (UNDERCOUNT, WarningKind::Undercount),
    (TRUNCATED, WarningKind::Truncated),
    ("the result leaves out the samples of tenant ", WarningKind::Lookback),
    (ALL_DROPPED, WarningKind::AllDropped),
    (SOME_DROPPED, WarningKind::SomeDropped),
    ("encountered a mix of histograms", WarningKind::MixedKinds),
    ("vector contains a mix of histograms", WarningKind::MixedKinds),
];

impl Warning {
    pub fn from_other_server(text: String) -> Self {
        Self { kind: WarningKind::from_text(&text), text }
    }
}

impl WarningKind {
    pub(crate) fn from_text(text: &str) -> Self {
        let message = text.strip_prefix(PROMQL).unwrap_or(text);
        match BEGINNINGS.iter().find(|(beginning, _)| message.starts_with(beginning)) {
            Some((_, kind)) => *kind,
            // Prometheus 2 also lists its infos among the warnings.
            None if text.starts_with("PromQL ") => Self::PromQl,
            None => Self::Unknown,
        }
    }
}

#[cfg(test)]
mod tests {
    use pharos_model::{Matcher, ReadScope, TenantId, TimeRange};

    use super::*;
    use crate::functions::{Severity, annotations};
    use crate::source::LostSamples;
    use crate::warning::about_lookback;

    #[test]
    fn the_kind_of_each_own_warning_is_found_from_its_text() {
        let tenant = TenantId::anonymous();
        let mut scope = ReadScope::of(tenant.clone());
        scope.oldest_ms.insert(tenant.clone(), 1);
        let everything: &[Matcher] = &[];
        let lost = LostSamples { min_ts: 0, max_ts: 1, samples: 1 };

        for warning in [
            Warning::without_source(&"source eu: cannot read drop.yml"),
            Warning::importing(0),
            Warning::not_imported(TimeRange::new(0, 1)),
            Warning::lost_file(&lost),
            Warning::lost_file(&lost).in_promql(),
            Warning::expired().in_promql(),
            Warning::expired_in_table(),
            Warning::downsampled(300_000).in_promql(),
            Warning::estimated().in_promql(),
            Warning::undercount().in_promql(),
            Warning::truncated(),
            about_lookback(&scope, [(everything, 0)]).remove(0),
            Warning::all_dropped("up", &tenant),
            Warning::some_dropped(&tenant).at_source("eu"),
        ] {
            assert_eq!(Warning::from_other_server(warning.text.clone()), warning);
        }
        for note in [
            annotations::mixed_kinds_in_aggregation(),
            annotations::mixed_schemas("m"),
            annotations::not_a_counter(LOST_FILE),
        ] {
            assert_eq!(Severity::Warning(WarningKind::from_text(&note.text)), note.severity);
        }
    }

    #[test]
    fn a_text_that_is_not_known_may_stand_for_missing_data() {
        for text in ["store 10.0.0.1 cannot read drop.yml", "2 more warning annotations omitted"] {
            assert_eq!(WarningKind::from_text(text), WarningKind::Unknown, "{text}");
        }
    }
}
