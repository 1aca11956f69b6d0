//! Applies the document [`LIMITS_DOCUMENT`], which sets the limits of tenants on all nodes.

use std::collections::BTreeMap;

use pharos_cluster::meta::Documents;
use pharos_config::load::parse;
use pharos_model::TenantId;
use serde::Deserialize;
use tracing::{error, info};

use crate::node::applied_version::AppliedVersion;
use crate::node::{App, Node, SeriesLimits};

/// The name of the document with the limits of tenants.
pub const LIMITS_DOCUMENT: &str = "limits.yml";

/// The whole document.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Limits {
    default: TenantLimits,
    tenants: BTreeMap<String, TenantLimits>,
}

/// The limits of a tenant. An unset limit falls back to the document's default, and then to the flags.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct TenantLimits {
    /// Maximum number of active series in one partition. 0 means no limit.
    series_limit: Option<u32>,
}

impl Limits {
    fn series(&self, of_flags: Option<u32>) -> Result<SeriesLimits, String> {
        let unless_zero = |limit: u32| Some(limit).filter(|limit| *limit > 0);
        let default = self.default.series_limit.map_or(of_flags, unless_zero);
        let tenant = |(name, limits): (&String, &TenantLimits)| {
            let tenant = TenantId::new(name).map_err(|error| format!("tenant {name:?}: {error}"))?;
            Ok((tenant, limits.series_limit.map_or(default, unless_zero)))
        };
        let tenants = self.tenants.iter().map(tenant).collect::<Result<_, String>>()?;
        Ok(SeriesLimits { default, tenants })
    }
}

/// Parses the document, with `of_flags` as the fallback limit. An empty document sets no limits of its own.
pub(crate) fn read(text: &str, of_flags: Option<u32>) -> Result<SeriesLimits, String> {
    let limits: Option<Limits> = parse(text).map_err(|error| error.to_string())?;
    limits.unwrap_or_default().series(of_flags)
}

/// Applies the newest version of the document, unless it has already been tried. An invalid version changes nothing.
pub(crate) fn apply_new_version(seen: &AppliedVersion, documents: &Documents, node: &Node, of_flags: Option<u32>) {
    let Some(current) = seen.take_new(documents, LIMITS_DOCUMENT) else { return };
    match read(&current.content, of_flags) {
        Ok(limits) => {
            info!(
                version = current.version,
                tenants = limits.tenants.len(),
                "using the limits of the cluster's document limits.yml"
            );
            node.router().set_series_limits(limits);
        }
        Err(error) => {
            error!(
                version = current.version,
                err = error,
                "the cluster's document limits.yml is invalid, the previous limits stay in effect"
            );
        }
    }
}

impl App {
    /// Applies the newest version of the limits, unless it has already been tried.
    pub(crate) fn follow_limits(&self) {
        let documents = self.node.meta().documents().borrow().clone();
        apply_new_version(&self.limits, &documents, &self.node, self.flags.node.series_limit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tenants_have_what_is_said_of_them_or_of_all() {
        let text = "default: {series_limit: 10}\ntenants:\n  a: {series_limit: 5}\n  b: {series_limit: 0}\n  c: {}\n";
        let limits = read(text, Some(7)).unwrap();
        let of = |name: &str| limits.tenants[&TenantId::new(name).unwrap()];
        assert_eq!((limits.default, of("a"), of("b"), of("c")), (Some(10), Some(5), None, Some(10)));
        assert_eq!(read("", Some(7)).unwrap(), SeriesLimits { default: Some(7), ..SeriesLimits::default() });
        assert_eq!(read("default: {series_limit: 0}", Some(7)).unwrap().default, None);
    }

    #[test]
    fn what_makes_no_sense_is_refused_with_its_place() {
        let error = read("tenants:\n  a: {series: 5}\n", None).unwrap_err();
        assert!(error.contains("line 2") && error.contains("series"), "{error}");
        let error = read("tenants: {'a/b': {}}", None).unwrap_err();
        assert!(error.contains("a/b"), "{error}");
    }
}
