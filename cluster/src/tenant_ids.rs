//! Refuses valid tenant IDs where they do harm: before all nodes can read them, and where they look like a pattern.

use pharos_model::{Feature, TenantId};

/// Checks that all nodes of a cluster with this protocol version can store the tenant.
pub fn check(tenant: &TenantId, protocol: u32) -> Result<(), String> {
    if !Feature::ExtendedTenantIds.is_in(protocol) && tenant.is_extended() {
        return Err(format!(
            "tenant {tenant}: nodes of an older release accept only IDs of up to 64 letters, digits, `_` and `-`: \
             upgrade all nodes first"
        ));
    }
    Ok(())
}

/// Reads an ID in a document. One such as `team-*` is almost certainly meant as a pattern, and would silently match
/// nothing.
pub fn in_document(name: &str) -> Result<TenantId, String> {
    if name.starts_with('*') || name.ends_with('*') {
        return Err(format!("tenant id `{name}` looks like a pattern, which is not supported: name each tenant"));
    }
    TenantId::new(name).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_extended_id_waits_for_the_upgrade() {
        let passes = |id: &str| [6, 7].map(|protocol| check(&TenantId::new(id).unwrap(), protocol).is_ok());
        assert_eq!([passes("team-a_1"), passes(&"x".repeat(64))], [[true, true]; 2]);
        assert_eq!([passes("team.a"), passes(&"x".repeat(65))], [[false, true]; 2]);
    }

    #[test]
    fn a_document_rejects_tenant_ids_that_look_like_patterns() {
        assert_eq!(["team-*", "*-prod", "a/b", "a*b"].map(|id| in_document(id).is_ok()), [false, false, false, true]);
    }
}
