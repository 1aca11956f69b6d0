//! The keys that apply while a write request is decoded: label limits, HA pairs and sources.

use std::sync::Arc;
use std::time::Duration;

use pharos_ingest::ha::{SourceSettings, Tracker};
use pharos_ingest::receive::{HaRules, TenantLabelLimits, TenantRules};
use pharos_model::TenantId;

use super::TenantLimits;

impl TenantLimits {
    /// Returns the rules for a remote write or OTLP request.
    pub fn receiver_rules(&self, tenant: &TenantId, tracker: &Arc<Tracker>) -> TenantRules {
        let keys = self.of(tenant);
        let labels = TenantLabelLimits {
            labels_max: keys.max_label_names_per_series.unwrap_or(0),
            name_bytes_max: keys.max_label_name_length.unwrap_or(0),
            value_bytes_max: keys.max_label_value_length.unwrap_or(0),
        };
        let ha = || Arc::new(HaRules { settings: keys.ha_settings(), tracker: Arc::clone(tracker) });
        let out_of_order_window_ms = keys.out_of_order_time_window.map(|window| window.0);
        TenantRules { labels, ha: keys.accepts_ha_samples().then(ha), out_of_order_window_ms, ..TenantRules::default() }
    }

    pub fn source_settings(&self, tenant: &TenantId) -> Option<SourceSettings> {
        self.limits.load().source_settings(tenant)
    }

    pub(crate) fn source_report_interval(&self) -> Option<Duration> {
        self.limits.load().source_report_interval()
    }
}
