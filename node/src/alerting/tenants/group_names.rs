//! The names under which the rule groups of tenants appear in Raft logs, alert batches and metrics.

use pharos_model::TenantId;

const NAME_BYTES_MAX: usize = 512;

/// Returns the file name that stands for a namespace. It differs between tenants.
pub(crate) fn file(tenant: &TenantId, namespace: &str) -> String {
    format!("tenant:{tenant}/{namespace}")
}

pub fn check_names(namespace: &str, group: &str) -> Result<(), String> {
    // A semicolon separates the file from the group in a key.
    if namespace.is_empty() || namespace.contains(';') {
        return Err("a namespace cannot be empty or contain a semicolon".to_owned());
    }
    if [namespace, group].iter().any(|name| pharos_model::labels::quote(name).len() > NAME_BYTES_MAX) {
        return Err(format!("the name of a namespace or group can have at most {NAME_BYTES_MAX} bytes when quoted"));
    }
    Ok(())
}
