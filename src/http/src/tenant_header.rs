//! Reads the tenants of a request from `X-Scope-OrgID`.

use std::borrow::Cow;

use http::HeaderMap;
use pharos_model::{TenantId, scope, tenant};

use super::error::ApiError;

/// The header that names the tenant.
pub const TENANT_HEADER: &str = "x-scope-orgid";

const SEPARATOR: char = '|';

/// Returns the tenant of a request to a route that serves one tenant at a time.
pub fn tenant_of(headers: &HeaderMap) -> Result<TenantId, ApiError> {
    let name = value(headers)?;
    if name.contains(SEPARATOR) {
        return Err(invalid("this route serves one tenant at a time"));
    }
    TenantId::new(&name).map_err(invalid)
}

/// Returns the tenants of a request, sorted and distinct. There is at least one.
pub fn tenants_of(headers: &HeaderMap) -> Result<Vec<TenantId>, ApiError> {
    scope::parse_tenants(value(headers)?.split(SEPARATOR)).map_err(invalid)
}

fn value(headers: &HeaderMap) -> Result<Cow<'_, str>, ApiError> {
    let mut values = headers.get_all(TENANT_HEADER).iter();
    let first = values.next();
    // A proxy that appends its own header must not be overridden by one that the client sent.
    if values.any(|other| Some(other) != first) {
        return Err(invalid("the header is repeated with different values"));
    }
    let given = first.filter(|first| !first.is_empty());
    Ok(given.map_or(Cow::Borrowed(tenant::ANONYMOUS), |first| String::from_utf8_lossy(first.as_bytes())))
}

fn invalid(reason: impl std::fmt::Display) -> ApiError {
    ApiError::bad_data(format!("X-Scope-OrgID: {reason}"))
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
