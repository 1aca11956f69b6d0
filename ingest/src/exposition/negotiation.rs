//! Content negotiation: builds the Accept header of a scrape and determines the format of the response.

use pharos_config::scrape_protocol::{EscapingScheme, ScrapeProtocol};

/// The number of scrape protocols. The weights in the Accept header start one above it.
const PROTOCOLS: usize = 7;

/// Returns the media type of a protocol, with the parameters that identify the format.
fn media_type(protocol: ScrapeProtocol) -> &'static str {
    match protocol {
        ScrapeProtocol::PrometheusProto => {
            "application/vnd.google.protobuf;proto=io.prometheus.client.MetricFamily;encoding=delimited"
        }
        ScrapeProtocol::PrometheusText0_0_4 => "text/plain;version=0.0.4",
        ScrapeProtocol::PrometheusText1_0_0 => "text/plain;version=1.0.0",
        ScrapeProtocol::OpenMetricsText0_0_1 => "application/openmetrics-text;version=0.0.1",
        ScrapeProtocol::OpenMetricsText1_0_0 => "application/openmetrics-text;version=1.0.0",
        ScrapeProtocol::OpenMetricsText2_0_0 => "application/openmetrics-text;version=2.0.0",
        ScrapeProtocol::OpenMetricsText2_0_0Rc => "application/openmetrics-text;version=2.0.0-rc",
    }
}

/// Returns whether the protocol supports the `escaping` parameter.
fn has_escaping(protocol: ScrapeProtocol) -> bool {
    matches!(
        protocol,
        ScrapeProtocol::PrometheusText1_0_0
            | ScrapeProtocol::OpenMetricsText1_0_0
            | ScrapeProtocol::OpenMetricsText2_0_0
            | ScrapeProtocol::OpenMetricsText2_0_0Rc
    )
}

/// Builds the Accept header for `scrape_protocols`, which is in order of preference.
pub fn accept_header(protocols: &[ScrapeProtocol], escaping: EscapingScheme) -> String {
    let mut header = String::new();
    let mut weight = PROTOCOLS + 1;
    for protocol in protocols {
        header.push_str(media_type(*protocol));
        if has_escaping(*protocol) {
            header.push_str(";escaping=");
            header.push_str(escaping.as_str());
        }
        header.push_str(&format!(";q=0.{weight},"));
        weight = weight.saturating_sub(1);
    }
    header.push_str(&format!("*/*;q=0.{weight}"));
    header
}

/// A format that [`super::Parser`] reads. Versions 0.0.4 and 1.0.0 of the text format share one parser.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Format {
    Text,
    OpenMetrics,
    OpenMetrics2,
    Protobuf,
}

/// The reason why a Content-Type does not select a format. The error texts are those of Prometheus.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    #[error(
        "non-compliant scrape target sending blank Content-Type and no fallback_scrape_protocol specified for target"
    )]
    Blank,
    #[error("cannot parse Content-Type {} and no fallback_scrape_protocol for target", pharos_model::labels::quote(.0))]
    Malformed(String),
    #[error(
        "received unsupported Content-Type {} and no fallback_scrape_protocol specified for target",
        pharos_model::labels::quote(.0)
    )]
    Unsupported(String),
    #[error(
        "received OpenMetrics 2.0 Content-Type {}, but the openmetrics2 feature flag is not enabled and no fallback_scrape_protocol specified for target",
        pharos_model::labels::quote(.0)
    )]
    OpenMetrics2(String),
}

/// The format to parse with, and whether it is the fallback for an unusable Content-Type, which warrants a warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Negotiated {
    pub format: Format,
    pub is_fallback: bool,
}

impl From<ScrapeProtocol> for Format {
    fn from(protocol: ScrapeProtocol) -> Self {
        match protocol {
            ScrapeProtocol::PrometheusProto => Self::Protobuf,
            ScrapeProtocol::PrometheusText0_0_4 | ScrapeProtocol::PrometheusText1_0_0 => Self::Text,
            ScrapeProtocol::OpenMetricsText0_0_1
            | ScrapeProtocol::OpenMetricsText1_0_0
            | ScrapeProtocol::OpenMetricsText2_0_0
            | ScrapeProtocol::OpenMetricsText2_0_0Rc => Self::OpenMetrics,
        }
    }
}

impl Format {
    /// Determines the format from a response's Content-Type, which is `None` if the header is missing. OpenMetrics 2.0
    /// is experimental and is rejected unless `wants_openmetrics2` is set.
    pub fn from_content_type(
        content_type: Option<&str>,
        fallback: Option<ScrapeProtocol>,
        wants_openmetrics2: bool,
    ) -> Result<Negotiated, FormatError> {
        let content_type = content_type.unwrap_or_default();
        let format = Self::declared(content_type).and_then(|format| match format {
            Self::OpenMetrics2 if !wants_openmetrics2 => Err(FormatError::OpenMetrics2(content_type.to_owned())),
            format => Ok(format),
        });
        match format {
            Ok(format) => Ok(Negotiated { format, is_fallback: false }),
            Err(error) => match fallback {
                Some(protocol) => Ok(Negotiated { format: protocol.into(), is_fallback: true }),
                None => Err(error),
            },
        }
    }

    fn declared(content_type: &str) -> Result<Self, FormatError> {
        if content_type.is_empty() {
            return Err(FormatError::Blank);
        }
        let (media_type, parameters) =
            parse_content_type(content_type).ok_or_else(|| FormatError::Malformed(content_type.to_owned()))?;
        let is_version2 =
            parameters.iter().any(|(name, value)| name == "version" && matches!(*value, "2.0.0" | "2.0.0-rc"));
        match media_type.as_str() {
            "text/plain" => Ok(Self::Text),
            "application/openmetrics-text" if is_version2 => Ok(Self::OpenMetrics2),
            "application/openmetrics-text" => Ok(Self::OpenMetrics),
            "application/vnd.google.protobuf" => Ok(Self::Protobuf),
            _ => Err(FormatError::Unsupported(content_type.to_owned())),
        }
    }
}

/// Parses a Content-Type into its lower-case media type and its parameters, like Go's `mime.ParseMediaType`. Parameter
/// values are not unescaped.
fn parse_content_type(content_type: &str) -> Option<(String, Vec<(String, &str)>)> {
    let mut parts = split_parameters(content_type);
    let media_type = parts.next()?.trim().to_ascii_lowercase();
    let mut halves = media_type.split('/');
    let is_valid = halves.next().is_some_and(is_token) && halves.next().is_none_or(is_token) && halves.next().is_none();

    let mut parameters: Vec<(String, &str)> = Vec::new();
    let mut parts = parts.map(str::trim).peekable();
    while let Some(parameter) = parts.next() {
        if parameter.is_empty() && parts.peek().is_none() {
            break;
        }

        let (name, value) = parameter.split_once('=')?;
        let name = name.trim().to_ascii_lowercase();
        let value = value.trim();
        let quoted = value.strip_prefix('"').and_then(|value| value.strip_suffix('"'));
        let value = quoted.or_else(|| is_token(value).then_some(value))?;

        match parameters.iter().find(|(known, _)| *known == name) {
            // Tolerate exact duplicates, which proxies may add.
            Some((_, known)) if *known == value => {}
            None if is_token(&name) => parameters.push((name, value)),
            _ => return None,
        }
    }

    is_valid.then_some((media_type, parameters))
}

/// Splits at semicolons outside quotes.
fn split_parameters(header: &str) -> impl Iterator<Item = &str> {
    let mut in_quotes = false;
    let mut escaped = false;
    header.split(move |c| {
        let is_end = c == ';' && !in_quotes;
        in_quotes ^= c == '"' && !escaped;
        escaped = c == '\\' && in_quotes && !escaped;
        is_end
    })
}

/// Returns whether `text` is a `token` as defined in RFC 9110.
fn is_token(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&b))
}

#[cfg(test)]
mod tests {
    use pharos_config::scrape_protocol::DEFAULT_PROTOCOLS;

    use super::*;

    #[test]
    fn the_default_accept_header_is_that_of_prometheus() {
        assert_eq!(
            accept_header(&DEFAULT_PROTOCOLS, EscapingScheme::AllowUtf8),
            "application/openmetrics-text;version=1.0.0;escaping=allow-utf-8;q=0.8,\
             application/openmetrics-text;version=0.0.1;q=0.7,\
             text/plain;version=1.0.0;escaping=allow-utf-8;q=0.6,\
             text/plain;version=0.0.4;q=0.5,*/*;q=0.4"
        );
        assert_eq!(
            accept_header(&[ScrapeProtocol::PrometheusProto], EscapingScheme::Underscores),
            "application/vnd.google.protobuf;proto=io.prometheus.client.MetricFamily;encoding=delimited;q=0.8,*/*;q=0.7"
        );
        assert_eq!(
            accept_header(&[ScrapeProtocol::OpenMetricsText2_0_0], EscapingScheme::AllowUtf8),
            "application/openmetrics-text;version=2.0.0;escaping=allow-utf-8;q=0.8,*/*;q=0.7"
        );
    }

    #[test]
    fn content_types_choose_the_parser() {
        for (header, format) in [
            ("text/plain", Format::Text),
            ("text/plain; version=0.0.4; charset=utf-8", Format::Text),
            ("TEXT/PLAIN;charset=\"utf-8;x\"", Format::Text),
            ("text/plain; version=0.0.4; charset=utf-8; Charset=\"utf-8\"", Format::Text),
            ("text/plain; charset = utf-8;", Format::Text),
            ("application/openmetrics-text; version=1.0.0; charset=utf-8; escaping=underscores", Format::OpenMetrics),
            (
                "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited",
                Format::Protobuf,
            ),
        ] {
            let found = Format::from_content_type(Some(header), Some(ScrapeProtocol::PrometheusProto), false);
            assert_eq!(found, Ok(Negotiated { format, is_fallback: false }), "{header}");
        }
        for protocol in [ScrapeProtocol::OpenMetricsText2_0_0, ScrapeProtocol::OpenMetricsText2_0_0Rc] {
            let newer = Format::from_content_type(Some(media_type(protocol)), None, true);
            assert_eq!(newer, Ok(Negotiated { format: Format::OpenMetrics2, is_fallback: false }));
        }
    }

    #[test]
    fn a_useless_content_type_needs_a_fallback() {
        let blank = "non-compliant scrape target sending blank Content-Type and no fallback_scrape_protocol specified for target";
        let unsupported =
            r#"received unsupported Content-Type "text/html" and no fallback_scrape_protocol specified for target"#;
        let malformed = r#"cannot parse Content-Type "text/plain; charset" and no fallback_scrape_protocol for target"#;
        let repeated = r#"cannot parse Content-Type "text/plain; a=1; a=2" and no fallback_scrape_protocol for target"#;
        let newer = "received OpenMetrics 2.0 Content-Type \"application/openmetrics-text; version=2.0.0\", but the \
                     openmetrics2 feature flag is not enabled and no fallback_scrape_protocol specified for target";
        for (header, error) in [
            (None, blank),
            (Some(""), blank),
            (Some("text/html"), unsupported),
            (Some("text/plain; charset"), malformed),
            (Some("text/plain; a=1; a=2"), repeated),
            (Some("application/openmetrics-text; version=2.0.0"), newer),
        ] {
            assert_eq!(Format::from_content_type(header, None, false).unwrap_err().to_string(), error);
            assert_eq!(
                Format::from_content_type(header, Some(ScrapeProtocol::PrometheusText0_0_4), false),
                Ok(Negotiated { format: Format::Text, is_fallback: true })
            );
        }
    }
}
