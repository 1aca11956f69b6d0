//! Refuses valid tenant IDs where they look like a pattern.

use pharos_model::TenantId;

/// Reads an ID in a document. One such as `team-*` is almost certainly meant as a pattern, and would silently match
/// nothing.
pub fn in_document(name: &str) -> Result<TenantId, String> {
    if name.starts_with('*') || name.ends_with('*') {
        return Err(format!(
            "tenant id `{name}` looks like a pattern: name each tenant, or use the key tenant_patterns of auth.yml, limits.yml or views.yml"
        ));
    }
    TenantId::new(name).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_document_rejects_tenant_ids_that_look_like_patterns() {
        assert_eq!(["team-*", "*-prod", "a/b", "a*b"].map(|id| in_document(id).is_ok()), [false, false, false, true]);
    }
}
