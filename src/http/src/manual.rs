//! The manual, which is embedded so that the web UI can show it at `/docs`.

use std::collections::BTreeMap;
use std::sync::LazyLock;

macro_rules! pages {
    ($($name:literal)*) => {
        [$((concat!("docs/", $name, ".md"), include_str!(concat!("../docs/", $name, ".md")))),*]
    };
}

/// A JSON object with the Markdown of each page, by its path in the repository.
pub(crate) static JSON: LazyLock<String> = LazyLock::new(|| {
    let pages = pages! {
        "manual/README" "manual/alerting" "manual/alerts" "manual/backup" "manual/cluster"
        "manual/commands" "manual/concepts" "manual/configuration" "manual/differences" "manual/flags"
        "manual/helm" "manual/http-api" "manual/install" "manual/kubernetes" "manual/limits" "manual/metrics"
        "manual/migration" "manual/monitoring" "manual/multi-tenancy" "manual/push" "manual/query"
        "manual/remote-write" "manual/rules" "manual/security" "manual/service-discovery" "manual/sizing"
        "manual/sql" "manual/storage" "manual/troubleshooting" "manual/tutorial" "manual/upgrade" "manual/usage"
        "manual/views" "glossary" "performance" "promises"
    };
    serde_json::to_string(&BTreeMap::from(pages)).expect("strings can be serialized")
});
