//! Charges the alerts of one evaluation of a rule to the memory budget, one by one.
//!
//! An alert that the rule already has is never refused, so it is never resolved for lack of memory.

use pharos_alerting::annotations::Annotations;
use pharos_alerting::budget::{Account, Growth, OverBudget};
use pharos_model::LabelSet;

use super::super::alert::{Alert, charged_bytes};
use super::super::state::RuleState;
use super::super::store::Store;
use super::omitted::Omitted;

/// Dropping it releases what it has charged, unless [`Self::keep`] was called.
pub(super) struct Admission<'a> {
    account: Option<&'a Account>,
    tenant_bytes_max: usize,
    expression: &'a str,
    before: &'a RuleState,
    before_bytes: usize,
    added_bytes: usize,
    /// The first refusal, after which no new alert is admitted.
    pub(super) refusal: Option<OverBudget>,
    pub(super) omitted: Omitted,
}

impl<'a> Admission<'a> {
    pub(super) fn new(store: &'a dyn Store, expression: &'a str, before: &'a RuleState) -> Self {
        Self {
            account: store.alert_account(),
            tenant_bytes_max: store.tenant_alert_bytes_max(),
            expression,
            before,
            before_bytes: before.charged_bytes(expression),
            added_bytes: 0,
            refusal: None,
            omitted: Omitted::default(),
        }
    }

    pub(super) fn has_budget(&self) -> bool {
        self.account.is_some()
    }

    /// Returns whether an alert of the rule is pending or firing, or may be resumed.
    pub(super) fn is_active(&self, labels: &LabelSet) -> bool {
        self.before.alerts.get(labels).is_some_and(Alert::is_active) || self.before.restored_alerts.contains_key(labels)
    }

    /// Returns the last annotations of an alert that the rule has, or may resume.
    pub(super) fn known(&self, labels: &LabelSet) -> Option<Annotations> {
        let known = self.before.alerts.get(labels).map(|alert| alert.annotations.clone());
        known.or_else(|| self.before.restored_alerts.contains_key(labels).then(Annotations::default))
    }

    /// Charges what an alert needs beyond its previous size. Returns whether that fits.
    pub(super) async fn admit(&mut self, labels: &LabelSet, annotations: &Annotations) -> bool {
        let Some(account) = self.account else { return true };
        let size = |annotations: &Annotations| charged_bytes(self.expression, labels, annotations);
        let known_bytes = self.before.alerts.get(labels).map_or(0, |alert| size(&alert.annotations));
        let bytes = size(annotations).saturating_sub(known_bytes);
        if bytes == 0 {
            return true;
        }
        if self.refusal.is_none() {
            let rule_bytes = self.before_bytes + self.added_bytes;
            match account.try_grow(Growth { bytes, rule_bytes, tenant_bytes_max: self.tenant_bytes_max }).await {
                Ok(()) => self.added_bytes += bytes,
                Err(refusal) => self.refusal = Some(refusal),
            }
        }
        self.refusal.is_none()
    }

    /// Keeps the charge, which the group settles after its evaluation. Returns the error that the rule reports.
    pub(super) fn keep(mut self) -> Option<String> {
        self.added_bytes = 0;
        self.refusal.map(|refusal| match self.omitted.count() {
            0 => format!("alerts keep their previous annotations: {refusal}"),
            count => format!("{count} alerts are omitted: {refusal}"),
        })
    }
}

impl Drop for Admission<'_> {
    fn drop(&mut self) {
        if let Some(account) = self.account.filter(|_| self.added_bytes > 0) {
            account.shrink(self.added_bytes);
        }
    }
}
