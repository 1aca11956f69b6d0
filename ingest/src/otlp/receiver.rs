//! One export request from its headers to its answer.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use pharos_model::TenantId;

use super::json;
use super::settings::Settings;
use super::translation::Translation;
use crate::compression::{BodyCollector, BodyLimits, Encoding};
use crate::receive::rejections::Rejections;
use crate::receive::{
    Decode, DecodeOptions, INLINE_BODY_BYTES_MAX, Receiver, RequestPermit, WriteError, WriteSummary, defer,
};

/// Series that are stored at once, in bytes of remote write.
const PART_BYTES: usize = 8 << 20;
/// The reason in metrics for points that no series can be made of.
const UNTRANSLATED: &str = "untranslated";

/// Header values of an export request; `None` for headers that are missing.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExportHeaders<'h> {
    pub content_type: Option<&'h str>,
    pub content_encoding: Option<&'h str>,
}

/// In what form a request comes, and its answer goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Protobuf,
    Json,
}

/// Why a request did not succeed as a whole. Texts are Prometheus' where it has them.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    #[error("{0}")]
    Header(String),
    #[error("json: {0}")]
    Json(serde_json::Error),
    /// No series can be made of some points; the others are stored.
    #[error("{first} ({refused} of {points} data points refused, the others are stored)")]
    Untranslated { first: String, refused: usize, points: usize },
    #[error(transparent)]
    Write(#[from] WriteError),
}

impl ExportError {
    /// Senders repeat a request after 503 alone.
    pub fn status(&self) -> StatusCode {
        match self {
            Self::Header(_) | Self::Json(_) => StatusCode::BAD_REQUEST,
            // Prometheus answers so; its users know it from there.
            Self::Untranslated { .. } => StatusCode::INTERNAL_SERVER_ERROR,
            Self::Write(error) => error.status(),
        }
    }

    /// How long the sender should wait. `None` where it should not come again.
    pub fn retry_after(&self) -> Option<Duration> {
        if let Self::Write(error) = self { error.retry_after() } else { None }
    }
}

impl ExportHeaders<'_> {
    /// Parameters of the type and the case of letters do not matter.
    fn check(&self) -> Result<(Format, Encoding), ExportError> {
        let content_type = self.content_type.unwrap_or_default();
        let media_type = content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
        let format = match media_type.as_str() {
            "application/x-protobuf" => Format::Protobuf,
            "application/json" => Format::Json,
            _ => {
                let supported = "supported: [application/json, application/x-protobuf]";
                return Err(ExportError::Header(format!("unsupported content type: {content_type}, {supported}")));
            }
        };
        let encoding = self.content_encoding.unwrap_or_default();
        match encoding.to_ascii_lowercase().as_str() {
            "" | "identity" => Ok((format, Encoding::Identity)),
            "gzip" => Ok((format, Encoding::Gzip)),
            _ => {
                let supported = "Only \"gzip\" or no compression supported";
                Err(ExportError::Header(format!("unsupported compression: {encoding}. {supported}")))
            }
        }
    }
}

/// An export request that is served.
#[derive(Debug)]
pub struct Admission {
    permit: RequestPermit,
    format: Format,
    encoding: Encoding,
    settings: Arc<Settings>,
}

impl Admission {
    /// Decides by the headers, and by how many requests are under way, whether a body is worth reading.
    pub fn new(
        receiver: &Arc<Receiver>,
        headers: ExportHeaders<'_>,
        settings: Arc<Settings>,
    ) -> Result<Self, ExportError> {
        let (format, encoding) = headers.check()?;
        Ok(Self { permit: receiver.permit()?, format, encoding, settings })
    }

    pub fn format(&self) -> Format {
        self.format
    }

    /// Stores the request's points. What is promised is what [`crate::remote_write::Admission::write`] promises.
    #[tracing::instrument(level = "debug", name = "otlp", skip_all, fields(%tenant, bytes = body.len()))]
    pub async fn write(self, tenant: &TenantId, body: Bytes) -> Result<WriteSummary, ExportError> {
        let receiver = self.permit.receiver();
        let message = self.message(body).await.inspect_err(|error| {
            if let ExportError::Write(error) = error {
                receiver.count_refused(error);
            }
        })?;
        let is_long = message.len() > INLINE_BODY_BYTES_MAX;
        let translation = Translation::new(message, self.settings.clone(), PART_BYTES);
        let (export, total) = self.permit.write(tenant, Export { translation, is_long, has_more: false }).await?;
        let (points, refused) = export.translation.counts();
        match refused.first.clone() {
            Some(first) => {
                receiver.count_refused_samples(UNTRANSLATED, refused.points);
                Err(ExportError::Untranslated { first, refused: refused.points, points })
            }
            None => Ok(total.answer()?),
        }
    }

    async fn message(&self, body: Bytes) -> Result<Bytes, ExportError> {
        let (format, encoding, limits) = (self.format, self.encoding, self.permit.receiver().body_limits());
        let is_packed = (format, encoding) != (Format::Protobuf, Encoding::Identity);
        let is_long = is_packed && body.len() > INLINE_BODY_BYTES_MAX;
        let unpack = move || unpack(body, format, encoding, limits);
        if is_long { defer(unpack).await? } else { unpack() }
    }
}

/// An export request as the pipeline decodes it.
struct Export {
    translation: Translation,
    is_long: bool,
    has_more: bool,
}

impl Decode for Export {
    fn is_long(&self) -> bool {
        self.is_long
    }

    fn decode<'b>(
        &mut self,
        _: DecodeOptions,
        buffer: &'b mut Vec<u8>,
        _: &mut Rejections,
    ) -> Result<&'b [u8], WriteError> {
        buffer.clear();
        let is_first = !self.has_more;
        self.has_more = self.translation.next(buffer)?;
        // Nothing is stored of a request that cannot be read to its end.
        if self.has_more && is_first {
            self.translation.check()?;
        }
        Ok(buffer)
    }

    fn is_delta(&self) -> bool {
        self.translation.is_delta()
    }

    fn has_more(&self) -> bool {
        self.has_more
    }
}

/// The request as protobuf.
fn unpack(body: Bytes, format: Format, encoding: Encoding, limits: BodyLimits) -> Result<Bytes, ExportError> {
    let body = match encoding {
        Encoding::Identity => body,
        Encoding::Gzip => {
            let mut collector = BodyCollector::new(encoding, limits, Vec::new());
            collector.push(&body).map_err(WriteError::from)?;
            collector.finish().map_err(WriteError::from)?.into()
        }
    };
    match format {
        Format::Protobuf => Ok(body),
        Format::Json => json::to_protobuf(&body).map(Bytes::from).map_err(ExportError::Json),
    }
}
