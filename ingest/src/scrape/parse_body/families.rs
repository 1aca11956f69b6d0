//! Follows the metric families of a body, and lists their metadata under the names with which series are stored.
//!
//! Relabelling can drop or rename any series of a family, but the lines of a steady target are not relabelled again.
//! So the line cache keeps a tag of the family that each line became. The metadata cache remembers which tags each
//! declaration had in the last scrape, and only a line with another pair of the two is relabelled again.

use parking_lot::Mutex;
use pharos_model::{Metadata, MetricType};
use twox_hash::XxHash3_64;

use super::super::metadata::{Family, MetadataCache, Origin, shortened};
use crate::exposition::Event;

/// The family that the body has declared last.
#[derive(Debug, Default)]
pub(super) struct Declaration {
    family: Family,
    /// The name and all metadata in one string.
    text: String,
}

impl Declaration {
    /// Applies a metadata event, and ignores others.
    pub(super) fn apply(&mut self, event: &Event<'_>) {
        match event {
            Event::Type { family, metric_type } => self.metadata_of(family).metric_type = *metric_type,
            Event::Help { family, text } => shortened(text).clone_into(&mut self.metadata_of(family).help),
            Event::Unit { family, unit } => shortened(unit).clone_into(&mut self.metadata_of(family).unit),
            _ => return,
        }

        let Metadata { metric_type, help, unit } = &self.family.metadata;
        self.text.clear();
        self.text.extend([shortened(&self.family.name), "\n", metric_type.as_str(), "\n", unit, "\n", help]);
    }

    fn metadata_of(&mut self, family: &str) -> &mut Metadata {
        let Family { name, metadata } = &mut self.family;
        if name != family {
            family.clone_into(name);
            metadata.metric_type = MetricType::Unknown;
            metadata.help.clear();
            metadata.unit.clear();
        }
        metadata
    }

    pub(super) fn metric_type(&self) -> MetricType {
        self.family.metadata.metric_type
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        self.text.as_bytes()
    }

    /// Returns the family if a series of this name belongs to it. In text, series without metadata can follow a family.
    pub(super) fn family_of(&self, series: &str) -> Option<&Family> {
        let suffix = series.strip_prefix(self.family.name.as_str()).filter(|_| !self.text.is_empty())?;
        let is_member = suffix.is_empty() || suffixes(self.family.metadata.metric_type).contains(&suffix);
        is_member.then_some(&self.family)
    }
}

/// Returns what the names of a family's series can add to its name.
fn suffixes(metric_type: MetricType) -> &'static [&'static str] {
    match metric_type {
        MetricType::Counter => &["_total"],
        MetricType::Histogram => &["_bucket", "_sum", "_count"],
        MetricType::GaugeHistogram => &["_bucket", "_gsum", "_gcount"],
        MetricType::Summary => &["_sum", "_count"],
        MetricType::Info => &["_info"],
        MetricType::Gauge | MetricType::StateSet | MetricType::Unknown => &[],
    }
}

/// Returns the name of the family of a series that is stored as `name`. `exposed_suffix` is what its exposed name added
/// to that of its family, if it had one.
pub(super) fn stored_family_name<'n>(name: &'n str, exposed_suffix: Option<&str>, metric_type: MetricType) -> &'n str {
    // Without a hint from the exposition, only the series of one histogram or summary share a family.
    let parts = if matches!(metric_type, MetricType::Counter | MetricType::Info) { &[] } else { suffixes(metric_type) };
    let mut candidates = exposed_suffix.into_iter().chain(parts.iter().copied());
    candidates.find_map(|suffix| name.strip_suffix(suffix)).unwrap_or(name)
}

/// Keeps the metadata cache of a target up to date while one body is parsed.
pub(super) struct FamilyTracker<'m> {
    pub(super) declaration: Declaration,
    cache: &'m Mutex<MetadataCache>,
    /// Whether relabelling decides what is listed. Otherwise, all families are listed as they are declared.
    is_relabelled: bool,
    /// The tag that was listed last for this declaration.
    last_tag: Option<u16>,
}

impl<'m> FamilyTracker<'m> {
    pub(super) fn new(cache: &'m Mutex<MetadataCache>, is_relabelled: bool) -> Self {
        Self { declaration: Declaration::default(), cache, is_relabelled, last_tag: None }
    }

    pub(super) fn declare(&mut self, event: &Event<'_>) {
        match event {
            Event::Sample(_) | Event::Histogram(_) | Event::HistogramPart | Event::Comment(_) => {}
            _ if self.is_relabelled => {
                self.last_tag = None;
                self.declaration.apply(event);
            }
            Event::Type { family, metric_type } => self.cache.lock().set_type(family, *metric_type),
            Event::Help { family, text } => self.cache.lock().set_help(family, text),
            Event::Unit { family, unit } => self.cache.lock().set_unit(family, unit),
        }
    }

    /// Keeps the family of a known line listed. Returns `false` if the line must be relabelled to find it.
    pub(super) fn keep_listed(&mut self, tag: u16) -> bool {
        if !self.is_relabelled || self.last_tag == Some(tag) {
            return true;
        }
        self.last_tag = Some(tag);
        self.cache.lock().keep_stored(self.origin(tag))
    }

    /// Lists the family that relabelling has given a line, and returns the line's tag. It is 0 without a family.
    pub(super) fn list(&mut self, stored: Option<&Family>) -> u16 {
        let tag = stored.map_or(0, |family| XxHash3_64::oneshot(family.name.as_bytes()) as u16 | 1);
        if self.is_relabelled {
            self.last_tag = Some(tag);
            self.cache.lock().set_stored(self.origin(tag), stored);
        }
        tag
    }

    fn origin(&self, tag: u16) -> Origin {
        Origin { declaration: XxHash3_64::oneshot(self.declaration.as_bytes()), tag }
    }
}
