//! Computes the stored labels of an exposed series: merges its labels with the target's, then relabels and validates
//! them.

use pharos_config::label_limits::{LabelLimitError, LabelLimits};
use pharos_config::relabel;
use pharos_model::labels::METRIC_NAME;
use pharos_model::{LabelSet, LabelSetBuilder, Metadata};

use super::super::metadata::Family;
use super::families::{Declaration, stored_family_name};
use super::{SampleRules, ScrapeError};
use crate::exposition::{ExposedLabels, ParseError, ParseErrorKind, Sample, set_metadata_labels};

const EXPORTED_PREFIX: &str = "exported_";
const SHOWN_NAME_CHARS_MAX: usize = 50;

/// The result of relabelling a line.
pub(super) enum Relabelled {
    /// The stored labels, and the stored family if the job relabels it.
    Kept(LabelSet, Option<Family>),
    Dropped,
    /// The labels exceed the store's limits for any series.
    TooLarge(LabelLimitError),
}

impl SampleRules<'_> {
    /// Returns the labels with which a sample's series is stored.
    pub(super) fn labels(self, sample: &Sample<'_>, declaration: &Declaration) -> Result<Relabelled, ScrapeError> {
        let mut labels = match sample.labels(&LabelLimits::EXPOSED) {
            Err(ParseError { kind: ParseErrorKind::Limit(error), .. }) => {
                return match error.under(&self.label_limits()) {
                    Ok(configured) => Err(configured.into()),
                    Err(ceiling) => Ok(Relabelled::TooLarge(ceiling)),
                };
            }
            exposed => with_target_labels(exposed?, &self.target.labels, self.config.honor_labels),
        };

        let exposed_name = labels.get(METRIC_NAME).unwrap_or_default();
        let family = declaration.family_of(exposed_name);
        let suffix = family.map(|family| exposed_name[family.name.len()..].to_owned());
        let mut metadata = family.map(|family| family.metadata.clone()).unwrap_or_default();

        let Some(is_kept) = self.relabel(&mut labels, &mut metadata) else {
            let metric = labels.get(METRIC_NAME).unwrap_or_default().chars().take(SHOWN_NAME_CHARS_MAX).collect();
            // Relabelling stopped early, so the length is a lower bound.
            let bytes = relabel::GROWTH_BYTES_MAX;
            let limit = LabelLimits::CEILING.set_bytes_max;
            return Ok(Relabelled::TooLarge(LabelLimitError::Set { metric, bytes, limit }));
        };
        if !is_kept || labels.is_empty() {
            return Ok(Relabelled::Dropped);
        }

        let name = labels.get(METRIC_NAME).ok_or(ScrapeError::NoName)?;
        if self.drops.is_some_and(|drops| drops.drops(|label| labels.get(label).unwrap_or_default())) {
            return Ok(Relabelled::Dropped);
        }

        // Check before building the label set, because a far too large one cannot be built.
        let all = labels.iter().map(|label| (label.name, label.value));
        let configured = self.label_limits();
        if let Err(error) = configured.within_ceiling().check(all.clone()) {
            configured.check(all)?;
            return Ok(Relabelled::TooLarge(error));
        }

        let validation = self.config.validation();
        let valid = validation.is_metric_name(name)
            && labels.iter().all(|label| label.name == METRIC_NAME || validation.is_label_name(label.name));
        if !valid {
            return Err(ScrapeError::Names(labels.build().to_string()));
        }

        let stored = (family.is_some() || metadata != Metadata::default()).then(|| {
            let name = stored_family_name(name, suffix.as_deref(), metadata.metric_type).to_owned();
            Family { name, metadata }
        });
        Ok(Relabelled::Kept(labels.build(), stored))
    }

    /// Applies the job's rules. Returns whether they keep the series, or `None` if its labels grow too much.
    fn relabel(self, labels: &mut LabelSetBuilder, metadata: &mut Metadata) -> Option<bool> {
        let rules = &self.config.metric_relabel_configs;
        if !self.features.metadata_relabeling {
            return relabel::try_process(labels, rules, self.config.validation());
        }

        let is_kept = relabel::try_process_with_metadata(labels, metadata, rules, self.config.validation())?;
        if self.features.type_and_unit_labels && !labels.is_empty() {
            set_metadata_labels(labels, metadata.metric_type, &metadata.unit);
        }
        Some(is_kept)
    }

    /// Returns the label limits that the job configures.
    fn label_limits(self) -> LabelLimits {
        let bound = |limit: u64| usize::try_from(limit).unwrap_or(usize::MAX);
        LabelLimits {
            labels_max: bound(self.config.label_limit),
            name_bytes_max: bound(self.config.label_name_length_limit),
            value_bytes_max: bound(self.config.label_value_length_limit),
            set_bytes_max: 0,
        }
    }
}

/// Merges the target's labels with the exposed ones. On a conflict with `honor` set, the exposed label wins, even if it
/// is empty. Otherwise the target's label wins and the exposed one is renamed to `exported_…`.
fn with_target_labels(exposed: ExposedLabels, target: &LabelSet, honor: bool) -> LabelSetBuilder {
    let ExposedLabels { mut labels, empty } = exposed;
    let mut conflicts = Vec::new();
    for label in target {
        match labels.get(label.name) {
            Some(_) if honor => continue,
            None if honor && empty.iter().any(|name| name == label.name) => continue,
            Some(exposed) => conflicts.push((label.name, exposed.to_owned())),
            None => {}
        }
        labels.set(label.name, label.value);
    }

    // Rename shorter names first, so that the result for a line with both `a` and `exported_a` does not depend on label
    // order.
    conflicts.sort_by_key(|(name, _)| name.len());
    for (name, exposed) in conflicts {
        let mut renamed = format!("{EXPORTED_PREFIX}{name}");
        while labels.get(&renamed).is_some() {
            renamed.insert_str(0, EXPORTED_PREFIX);
        }
        labels.set(&renamed, &exposed);
    }
    labels
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn target_labels_win_or_yield() {
        for (exposed, target, honor, expected) in [
            ("a=1", "b=2", false, "a=1 b=2"),
            ("a=1", "a=2", false, "a=2 exported_a=1"),
            ("a=1", "a=2", true, "a=1"),
            ("a= b=1", "a=2", true, "b=1"),
            ("a= b=1", "a=2", false, "a=2 b=1"),
            ("a=1 exported_a=x", "a=2", false, "a=2 exported_a=x exported_exported_a=1"),
            (
                "a=1 exported_a=x",
                "a=2 exported_a=y",
                false,
                "a=2 exported_a=y exported_exported_a=1 exported_exported_exported_a=x",
            ),
        ] {
            let set = |text: &str| LabelSet::from_pairs(text.split(' ').filter_map(|pair| pair.split_once('=')));
            let empty = exposed.split(' ').filter_map(|pair| pair.strip_suffix('=')).map(str::to_owned).collect();
            let labels = ExposedLabels { labels: set(exposed).to_builder(), empty };
            assert_eq!(with_target_labels(labels, &set(target), honor).build(), set(expected), "{exposed} on {target}");
        }
    }
}
