//! The settings of a tenant that apply while its requests are decoded.

use std::fmt;
use std::sync::Arc;

use pharos_model::{LabelSet, TenantId, TimeRange};

use crate::drop_rules::TenantDrops;
use crate::ha::{Settings, SourceSettings, SourceTracker, Tracker};
use crate::series_hash::SeriesHasher;

/// The rules for one request. The default changes and refuses nothing.
#[derive(Clone, Debug, Default)]
pub struct TenantRules {
    pub labels: TenantLabelLimits,
    /// `None` unless the tenant's HA pairs are deduplicated.
    pub ha: Option<Arc<HaRules>>,
    /// `None` unless the tenant has a `source_label`.
    pub sources: Option<Arc<SourceRules>>,
    /// The tenant's own out-of-order window, which errors name. The store enforces it.
    pub out_of_order_window_ms: Option<i64>,
    pub drops: Option<Arc<TenantDrops>>,
}

#[derive(Debug)]
pub struct HaRules {
    pub settings: Settings,
    pub tracker: Arc<Tracker>,
}

pub struct SourceRules {
    pub tenant: TenantId,
    pub settings: SourceSettings,
    pub tracker: Arc<SourceTracker>,
    /// Returns whether a recording rule of the tenant has this name.
    pub is_recorded: Box<dyn Fn(&str) -> bool + Send + Sync>,
}

impl fmt::Debug for SourceRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SourceRules").field("settings", &self.settings).finish_non_exhaustive()
    }
}

impl SourceRules {
    pub(super) fn note<'a>(&self, stored: impl IntoIterator<Item = (&'a str, TimeRange)>) {
        self.tracker.note(&self.tenant, &self.settings, stored);
    }
}

/// A tenant's limits on the labels of a series, including the metric name. 0 means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TenantLabelLimits {
    pub labels_max: usize,
    pub name_bytes_max: usize,
    pub value_bytes_max: usize,
}

impl TenantLabelLimits {
    /// Describes the first limit that a series exceeds.
    pub(super) fn check(&self, labels: &LabelSet) -> Result<(), String> {
        if *self == Self::default() {
            return Ok(());
        }
        let check = |key: &str, max: usize, found: usize, label: Option<&str>| {
            if max == 0 || found <= max {
                return Ok(());
            }
            let subject = label.map_or_else(|| "the series".to_owned(), |name| format!("the label {name:.100}"));
            Err(format!("the limit {key} of limits.yml allows {max}, and {subject} has {found}"))
        };
        check("max_label_names_per_series", self.labels_max, labels.len(), None)?;
        labels.iter().try_for_each(|label| {
            check("max_label_name_length", self.name_bytes_max, label.name.len(), Some(label.name))?;
            check("max_label_value_length", self.value_bytes_max, label.value.len(), Some(label.name))
        })
    }

    /// Returns the part of a key in the series cache that stands for these limits. A hit skips the check, so a series
    /// must not be found under other limits than those that it has passed.
    pub(super) fn cache_key(&self, hasher: &SeriesHasher) -> u128 {
        if *self == Self::default() {
            return 0;
        }
        hasher.hash([self.labels_max, self.name_bytes_max, self.value_bytes_max].map(usize::to_le_bytes).as_flattened())
    }
}
