//! The fields that several kinds share.

use serde_json::Value;

use crate::client::{AUTHORIZATION, TLS};
use crate::fields::Fields;
use crate::fields::Rule::*;

/// The settings that a job and the `Prometheus` object both have.
pub(crate) const GLOBAL: &Fields = &[
    ("sampleLimit targetLimit labelLimit labelNameLengthLimit labelValueLengthLimit keepDroppedTargets", Plain),
    ("bodySizeLimit scrapeProtocols scrapeNativeHistograms convertClassicHistogramsToNHCB", Plain),
    ("scrapeClassicHistograms=always_scrape_classic_histograms", Plain),
];

pub(crate) const NAMES: &Fields = &[
    ("nameValidationScheme=metric_name_validation_scheme", Lowercase),
    ("nameEscapingScheme=metric_name_escaping_scheme", Mapped(escaping_scheme)),
];

/// The settings in the `spec` of all four kinds.
pub(super) const SPEC: &Fields = &[
    ("", Include(GLOBAL)),
    ("fallbackScrapeProtocol nativeHistogramBucketLimit", Plain),
    ("nativeHistogramMinBucketFactor", Mapped(quantity)),
    ("scrapeClass", Handled),
];

pub(super) const RELABELINGS: &Fields =
    &[("relabelings=relabel_configs metricRelabelings=metric_relabel_configs", Nested(STEP))];

pub(super) const STEP: &Fields =
    &[("sourceLabels targetLabel regex modulus", Plain), ("separator replacement", Verbatim), ("action", Lowercase)];

pub(crate) const CLASS: &Fields = &[
    ("", Include(RELABELINGS)),
    ("fallbackScrapeProtocol", Plain),
    ("tlsConfig", Nested(TLS)),
    ("authorization", Nested(AUTHORIZATION)),
    ("name default attachMetadata", Handled),
];

fn escaping_scheme(name: &Value) -> Value {
    name.as_str().unwrap_or_default().replace("AllowUTF8", "allow-utf-8").to_lowercase().into()
}

/// Converts a Kubernetes quantity, in which 1.1 is also written as `1100m`.
fn quantity(written: &Value) -> Value {
    let number = written.as_str().and_then(|text| text.replace('m', "e-3").parse::<f64>().ok());
    number.map_or_else(|| written.clone(), Value::from)
}
