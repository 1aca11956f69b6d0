//! The limits on the rule groups and the Alertmanager configuration that a tenant uploads.

use pharos_config::PromDuration;
use pharos_model::TenantId;

use super::{LimitError, TenantLimits};

const RULES: &str = "ruler_max_rules_per_rule_group";
const GROUPS: &str = "ruler_max_rule_groups_per_tenant";
const INTERVAL: &str = "ruler_min_rule_evaluation_interval";
const CONFIG_SIZE: &str = "alertmanager_max_config_size_bytes";
const TEMPLATES: &str = "alertmanager_max_templates_count";
const TEMPLATE_SIZE: &str = "alertmanager_max_template_size_bytes";
pub(super) const KEYS: [&str; 6] = [RULES, GROUPS, INTERVAL, CONFIG_SIZE, TEMPLATES, TEMPLATE_SIZE];

impl TenantLimits {
    pub fn check_rule_group(&self, tenant: &TenantId, rules: usize, interval_ms: i64) -> Result<(), LimitError> {
        let keys = self.of(tenant);
        let min = keys.rule_interval_min();
        if interval_ms < min.0 {
            let detail = format!("it requires at least {min}, and the group has {}", PromDuration(interval_ms));
            return Err(self.refuse(tenant, INTERVAL, detail, None));
        }
        self.check_count(tenant, RULES, keys.ruler_max_rules_per_rule_group, rules)
    }

    pub fn check_rule_group_count(&self, tenant: &TenantId, groups: usize) -> Result<(), LimitError> {
        self.check_count(tenant, GROUPS, self.of(tenant).ruler_max_rule_groups_per_tenant, groups)
    }

    pub fn check_alertmanager_config(&self, tenant: &TenantId, bytes: usize) -> Result<(), LimitError> {
        self.check_count(tenant, CONFIG_SIZE, self.of(tenant).alertmanager_max_config_size_bytes, bytes)
    }

    /// Checks the template files of an Alertmanager configuration, given the size of each.
    pub fn check_templates(&self, tenant: &TenantId, sizes: &[usize]) -> Result<(), LimitError> {
        let keys = self.of(tenant);
        let largest = sizes.iter().copied().max().unwrap_or(0);
        self.check_count(tenant, TEMPLATES, keys.alertmanager_max_templates_count, sizes.len())?;
        self.check_count(tenant, TEMPLATE_SIZE, keys.alertmanager_max_template_size_bytes, largest)
    }

    fn check_count(
        &self,
        tenant: &TenantId,
        key: &'static str,
        max: Option<usize>,
        count: usize,
    ) -> Result<(), LimitError> {
        match max.filter(|max| (1..count).contains(max)) {
            Some(max) => Err(self.refuse(tenant, key, format!("it allows {max}, and the request needs {count}"), None)),
            None => Ok(()),
        }
    }
}
