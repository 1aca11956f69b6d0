//! Reads the tenant of a request from `X-Scope-OrgID`.

use http::HeaderMap;
use pharos_model::{TenantId, tenant};

use super::error::ApiError;

/// The header that names the tenant.
pub const TENANT_HEADER: &str = "x-scope-orgid";

/// Returns the tenant of a request.
pub fn tenant_of(headers: &HeaderMap) -> Result<TenantId, ApiError> {
    let invalid = |reason: &dyn std::fmt::Display| ApiError::bad_data(format!("X-Scope-OrgID: {reason}"));
    let mut values = headers.get_all(TENANT_HEADER).iter();
    let Some(first) = values.next() else { return Ok(TenantId::anonymous()) };
    // A proxy that appends its own header must not be overridden by one that the client sent.
    if values.any(|other| other != first) {
        return Err(invalid(&"the header is repeated with different values"));
    }
    let name = String::from_utf8_lossy(first.as_bytes());
    TenantId::new(if name.is_empty() { tenant::ANONYMOUS } else { &name }).map_err(|error| invalid(&error))
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn an_invalid_or_ambiguous_tenant_is_rejected_instead_of_becoming_another() {
        let tenant = |values: &[&str]| {
            let mut headers = HeaderMap::new();
            for value in values {
                headers.append(TENANT_HEADER, HeaderValue::from_bytes(value.as_bytes()).unwrap());
            }
            tenant_of(&headers).ok().map(|tenant| tenant.to_string())
        };
        for values in [&["büro"][..], &["team-b\u{a0}"], &["a", "b"], &["", "b"]] {
            assert_eq!(tenant(values), None, "{values:?}");
        }
        for (values, expected) in [(&[][..], "anonymous"), (&[""], "anonymous"), (&["a"], "a"), (&["a", "a"], "a")] {
            assert_eq!(tenant(values).as_deref(), Some(expected), "{values:?}");
        }
    }
}
