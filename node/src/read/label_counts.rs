//! Exact numbers of series by label, summed over partitions.

use std::collections::{BTreeMap, HashMap};

use pharos_memory::{Account, MemoryError};
use pharos_model::TenantId;
use pharos_model::scope::{ReadScope, TENANT_LABEL};
use pharos_storage::select::SeriesCounts;
use serde::{Deserialize, Serialize};

/// The memory of a counted value besides its text: its share of the hash table, and the overhead of an allocation.
pub(super) const VALUE_BYTES: usize = 80;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LabelCounts {
    pub series: u64,
    /// The number of series by label name and value.
    pub labels: BTreeMap<String, HashMap<String, u64>>,
}

impl LabelCounts {
    /// Adds the series of a partition, and charges the values that are new to `memory`.
    pub(super) fn add(&mut self, counts: &SeriesCounts, memory: &Account) -> Result<(), MemoryError> {
        self.series += counts.series;
        for (label, count) in counts.iter() {
            match self.labels.get_mut(label.name).and_then(|values| values.get_mut(label.value)) {
                Some(known) => *known += count,
                None => {
                    memory.try_grow(VALUE_BYTES + label.value.len())?;
                    self.labels.entry(label.name.to_owned()).or_default().insert(label.value.to_owned(), count);
                }
            }
        }
        Ok(())
    }

    /// Adds series of one tenant of a scope, under the label names that the caller sees.
    pub(super) fn merge(&mut self, more: Self, scope: &ReadScope, tenant: &TenantId) {
        self.series += more.series;
        if scope.is_cross_tenant() && more.series > 0 {
            *self.labels.entry(TENANT_LABEL.to_owned()).or_default().entry(tenant.to_string()).or_default() +=
                more.series;
        }
        for (name, mut values) in more.labels {
            let known = self.labels.entry(scope.shown_name(&name).into_owned()).or_default();
            if known.len() < values.len() {
                std::mem::swap(known, &mut values);
            }
            values.into_iter().for_each(|(value, count)| *known.entry(value).or_default() += count);
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.labels.values().flat_map(HashMap::keys).map(|value| VALUE_BYTES + value.len()).sum()
    }
}
