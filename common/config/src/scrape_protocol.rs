//! The values of `scrape_protocols` and `metric_name_escaping_scheme`, which determine what a scrape requests from a
//! target.

use std::fmt;
use std::str::FromStr;

/// An entry of `scrape_protocols`, and the value of `fallback_scrape_protocol`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ScrapeProtocol {
    PrometheusProto,
    PrometheusText0_0_4,
    PrometheusText1_0_0,
    OpenMetricsText0_0_1,
    OpenMetricsText1_0_0,
    /// Responses in this format and the next are parsed only with the feature `openmetrics2`.
    OpenMetricsText2_0_0,
    OpenMetricsText2_0_0Rc,
}

/// The error for a string that is not the name of a scrape protocol.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "unknown scrape protocol {0}, supported: [OpenMetricsText0.0.1 OpenMetricsText1.0.0 OpenMetricsText2.0.0 \
     OpenMetricsText2.0.0-rc PrometheusProto PrometheusText0.0.4 PrometheusText1.0.0]"
)]
pub struct UnknownProtocol(pub String);

/// The protocols that Prometheus requests by default.
pub const DEFAULT_PROTOCOLS: [ScrapeProtocol; 4] = [
    ScrapeProtocol::OpenMetricsText1_0_0,
    ScrapeProtocol::OpenMetricsText0_0_1,
    ScrapeProtocol::PrometheusText1_0_0,
    ScrapeProtocol::PrometheusText0_0_4,
];

impl ScrapeProtocol {
    /// Returns the name used in the configuration file.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::PrometheusProto => "PrometheusProto",
            Self::PrometheusText0_0_4 => "PrometheusText0.0.4",
            Self::PrometheusText1_0_0 => "PrometheusText1.0.0",
            Self::OpenMetricsText0_0_1 => "OpenMetricsText0.0.1",
            Self::OpenMetricsText1_0_0 => "OpenMetricsText1.0.0",
            Self::OpenMetricsText2_0_0 => "OpenMetricsText2.0.0",
            Self::OpenMetricsText2_0_0Rc => "OpenMetricsText2.0.0-rc",
        }
    }
}

impl fmt::Display for ScrapeProtocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for ScrapeProtocol {
    type Err = UnknownProtocol;

    fn from_str(word: &str) -> Result<Self, UnknownProtocol> {
        let all = [
            Self::PrometheusProto,
            Self::PrometheusText0_0_4,
            Self::PrometheusText1_0_0,
            Self::OpenMetricsText0_0_1,
            Self::OpenMetricsText1_0_0,
            Self::OpenMetricsText2_0_0,
            Self::OpenMetricsText2_0_0Rc,
        ];
        all.into_iter().find(|protocol| protocol.as_str() == word).ok_or_else(|| UnknownProtocol(word.to_owned()))
    }
}

/// The scheme for escaping names outside the legacy character set (`metric_name_escaping_scheme`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum EscapingScheme {
    #[default]
    AllowUtf8,
    Underscores,
    Dots,
    Values,
}

impl EscapingScheme {
    /// Returns the name used in the configuration file and in the `Accept` header.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::AllowUtf8 => "allow-utf-8",
            Self::Underscores => "underscores",
            Self::Dots => "dots",
            Self::Values => "values",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn protocol_words_read_and_print() {
        for protocol in DEFAULT_PROTOCOLS.into_iter().chain([ScrapeProtocol::OpenMetricsText2_0_0Rc]) {
            assert_eq!(protocol.as_str().parse(), Ok(protocol));
        }
        assert_eq!(
            "Text".parse::<ScrapeProtocol>().unwrap_err().to_string(),
            "unknown scrape protocol Text, supported: [OpenMetricsText0.0.1 OpenMetricsText1.0.0 OpenMetricsText2.0.0 \
             OpenMetricsText2.0.0-rc PrometheusProto PrometheusText0.0.4 PrometheusText1.0.0]"
        );
    }
}
