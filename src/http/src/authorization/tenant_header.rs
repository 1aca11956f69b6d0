//! Reads the tenants that a request names in `X-Scope-OrgID`.

use std::borrow::Cow;

use http::{HeaderMap, HeaderValue};
use pharos_model::{TenantId, scope, tenant};

use crate::error::ApiError;

/// The header that names the tenant.
pub const TENANT_HEADER: &str = "x-scope-orgid";

const SEPARATOR: char = '|';

#[derive(Clone, Debug)]
pub(super) enum TenantHeader {
    /// The header is missing or empty.
    Missing,
    Given(HeaderValue),
    /// A proxy that appends its own header must not be overridden by one that the client sent.
    Conflicting,
}

impl TenantHeader {
    pub(super) fn of(headers: &HeaderMap) -> Self {
        let mut values = headers.get_all(TENANT_HEADER).iter();
        let first = values.next();
        if values.any(|other| Some(other) != first) {
            return Self::Conflicting;
        }
        first.filter(|first| !first.is_empty()).cloned().map_or(Self::Missing, Self::Given)
    }

    /// Returns the tenant of a request to a route that serves one tenant at a time.
    pub(super) fn tenant(&self) -> Result<TenantId, ApiError> {
        let name = self.text()?;
        if name.contains(SEPARATOR) {
            return Err(invalid("this route serves one tenant at a time"));
        }
        TenantId::new(&name).map_err(invalid)
    }

    /// Returns the tenants, sorted and distinct. There is at least one.
    pub(super) fn tenants(&self) -> Result<Vec<TenantId>, ApiError> {
        scope::parse_tenants(self.text()?.split(SEPARATOR)).map_err(invalid)
    }

    /// Like [`Self::tenants`], but a missing header names no tenant instead of `anonymous`.
    pub(super) fn requested(&self) -> Result<Vec<TenantId>, ApiError> {
        if matches!(self, Self::Missing) { Ok(Vec::new()) } else { self.tenants() }
    }

    /// Returns the names in the header without validating them.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        let text = match self {
            Self::Given(value) => value.to_str().ok(),
            Self::Missing | Self::Conflicting => None,
        };
        text.into_iter().flat_map(|text| text.split(SEPARATOR))
    }

    fn text(&self) -> Result<Cow<'_, str>, ApiError> {
        match self {
            Self::Missing => Ok(Cow::Borrowed(tenant::ANONYMOUS)),
            Self::Given(value) => Ok(String::from_utf8_lossy(value.as_bytes())),
            Self::Conflicting => Err(invalid("the header is repeated with different values")),
        }
    }
}

fn invalid(reason: impl std::fmt::Display) -> ApiError {
    ApiError::bad_data(format!("X-Scope-OrgID: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_or_ambiguous_tenant_is_rejected_instead_of_becoming_another() {
        let tenant = |values: &[&str]| {
            let mut headers = HeaderMap::new();
            for value in values {
                headers.append(TENANT_HEADER, HeaderValue::from_bytes(value.as_bytes()).unwrap());
            }
            TenantHeader::of(&headers).tenant().ok().map(|tenant| tenant.to_string())
        };
        for values in [&["büro"][..], &["team-b\u{a0}"], &["a", "b"], &["", "b"]] {
            assert_eq!(tenant(values), None, "{values:?}");
        }
        for (values, expected) in [(&[][..], "anonymous"), (&[""], "anonymous"), (&["a"], "a"), (&["a", "a"], "a")] {
            assert_eq!(tenant(values).as_deref(), Some(expected), "{values:?}");
        }
    }
}
