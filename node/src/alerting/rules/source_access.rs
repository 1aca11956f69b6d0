//! Stops a rule group from reading other tenants once what allowed that has been revoked.

use std::sync::Arc;

use pharos_auth::{AuthState, Authenticator};
use pharos_model::TenantId;
use pharos_rules::configured_group::ConfiguredGroup;
use pharos_watch::Latest;

use crate::Node;

/// An uploaded group whose `source_tenants` name other tenants than its own.
#[derive(Debug)]
pub struct SourceAccess {
    auth: Arc<Authenticator>,
    tenant: TenantId,
    namespace: String,
    name: String,
    sources: Vec<TenantId>,
}

impl SourceAccess {
    /// Returns `None` if the group reads only its own tenant.
    pub(super) fn of_group(auth: &Arc<Authenticator>, tenant: &TenantId, configured: &ConfiguredGroup) -> Option<Self> {
        let ConfiguredGroup { file, group, .. } = configured;
        group.source_tenants.iter().any(|source| source != tenant).then(|| Self {
            auth: Arc::clone(auth),
            tenant: tenant.clone(),
            // The file of an uploaded group is its tenant, a slash and its namespace.
            namespace: file.split_once('/').unwrap_or_default().1.to_owned(),
            name: group.name.clone(),
            sources: group.source_tenants.clone(),
        })
    }

    pub(super) fn check(&self, node: &Node) -> Result<(), String> {
        let configs = node.meta().tenant_configs().latest();
        let stored = configs.tenants.get(self.tenant.as_str()).and_then(|it| it.group(&self.namespace, &self.name));
        let author = &stored.ok_or("the group has been deleted")?.author;
        let is_enabled = || node.limits().of(&self.tenant).ruler_tenant_federation_enabled == Some(true);

        let state = self.auth.state();
        let checked = match &state {
            AuthState::Open if author.is_empty() && !is_enabled() => {
                Err("limits.yml no longer has ruler_tenant_federation_enabled".to_owned())
            }
            _ if author.is_empty() || !state.is_enforced() => Ok(()),
            AuthState::Policy(policy) => policy.check_author(author, &self.sources, node.clock().now_ms()),
            AuthState::Open | AuthState::Closed => Err("this node has no valid auth.yml".to_owned()),
        };
        checked.map_err(|reason| format!("the group cannot read its source_tenants, because {reason}"))
    }
}
