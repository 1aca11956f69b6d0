//! Handles one OTLP export request, from its headers to the response.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use pharos_model::TenantId;

use super::settings::Settings;
use super::translation::Translation;
use super::{delta_id, json};
use crate::compression::{BodyCollector, BodyLimits, Encoding};
use crate::receive::rejections::Rejections;
use crate::receive::{
    Decode, DecodeOptions, INLINE_BODY_BYTES_MAX, Receiver, RefusalCost, RefusalObserver, RefusedSamples,
    RequestMemory, RequestPermit, SubmittedSamples, TenantRules, TenantSplit, WriteError, WriteSummary,
};

/// The size of the parts in which a request is stored, in bytes of remote write encoding.
const PART_BYTES: usize = 8 << 20;
/// A message up to this size is translated inline. Its labels are repeated in each series, so even a message of a few
/// dozen kilobytes can take a second.
const INLINE_MESSAGE_BYTES_MAX: usize = 4 << 10;
/// Gzip is decompressed and charged in pieces of this size. One piece expands to at most a megabyte.
const GZIP_PIECE_BYTES: usize = 1 << 10;
/// The `reason` label in metrics for points that cannot be translated to series.
const UNTRANSLATED: &str = "untranslated";

/// The header values of an export request. Missing headers are `None`.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExportHeaders<'h> {
    pub content_type: Option<&'h str>,
    pub content_encoding: Option<&'h str>,
}

/// The format of a request and of its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Protobuf,
    Json,
}

/// The reason why a request did not fully succeed. The error texts are those of Prometheus, where it has an equivalent.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    #[error("{0}")]
    Header(String),
    #[error("json: {0}")]
    Json(serde_json::Error),
    /// Some points could not be translated to series. The others were stored. Unless `is_failure` is set, the
    /// response is a partial success.
    #[error("{first} ({refused} of {points} data points refused, the others are stored)")]
    Untranslated { first: String, refused: usize, points: usize, is_failure: bool },
    #[error(transparent)]
    Write(#[from] WriteError),
}

impl ExportError {
    /// Returns the HTTP status. Of the statuses used here, senders retry only on 503.
    pub fn status(&self) -> StatusCode {
        match self {
            Self::Header(_) | Self::Json(_) => StatusCode::BAD_REQUEST,
            // Prometheus responds with these statuses, so its users expect them.
            Self::Untranslated { is_failure: true, .. } => StatusCode::INTERNAL_SERVER_ERROR,
            Self::Untranslated { is_failure: false, .. } => StatusCode::OK,
            Self::Write(error) => error.status(),
        }
    }

    /// Returns how long the sender should wait before retrying, or `None` if it should not retry.
    pub fn retry_after(&self) -> Option<Duration> {
        if let Self::Write(error) = self { error.retry_after() } else { None }
    }
}

impl ExportHeaders<'_> {
    /// Validates the headers. Media type parameters and letter case are ignored.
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

/// An export request that has been admitted.
#[derive(Debug)]
pub struct Admission {
    permit: RequestPermit,
    format: Format,
    encoding: Encoding,
    settings: Arc<Settings>,
}

impl Admission {
    /// Admits or rejects a request before its body is read, based on the headers and the number of requests in flight.
    /// It waits a few seconds if there are too many.
    pub async fn in_turn(
        receiver: &Arc<Receiver>,
        tenant: &TenantId,
        headers: ExportHeaders<'_>,
        settings: Arc<Settings>,
    ) -> Result<Self, ExportError> {
        let (format, encoding) = headers.check()?;
        Ok(Self { permit: receiver.permit(tenant, RefusalCost::Loss).await?, format, encoding, settings })
    }

    /// Waits for the body. Fails if that is slow, and too many requests are in flight by then.
    pub async fn upload<T>(&mut self, body: impl Future<Output = T>) -> Result<T, ExportError> {
        Ok(self.permit.upload(body).await?)
    }

    /// Charges the decompressed and decoded request to `memory`.
    pub fn with_memory(mut self, memory: RequestMemory) -> Self {
        self.permit.memory = memory;
        self
    }

    pub fn with_rules(mut self, rules: TenantRules) -> Self {
        self.permit.destination.rules = rules;
        self
    }

    pub fn with_refusal_observer(mut self, observer: RefusalObserver) -> Self {
        self.permit.destination.refusals = observer;
        self
    }

    /// Lets a label select the tenant of each series.
    pub fn with_split(mut self, split: Option<Arc<dyn TenantSplit>>) -> Self {
        self.permit.split = split;
        self
    }

    pub fn submitted(&self) -> SubmittedSamples {
        self.permit.submitted.clone()
    }

    pub fn format(&self) -> Format {
        self.format
    }

    /// Stores the request's points, with the same guarantees as [`crate::remote_write::Admission::write`].
    #[tracing::instrument(level = "debug", name = "otlp", skip_all, fields(tenant = %self.permit.destination.tenant, bytes = body.len()))]
    pub async fn write(self, body: Bytes) -> Result<WriteSummary, ExportError> {
        let message = self.message(body).await.inspect_err(|error| {
            if let ExportError::Write(error) = error {
                self.permit.record_failure(error);
            }
        })?;

        let is_long = message.len() > INLINE_MESSAGE_BYTES_MAX;
        let translation = Translation::new(message, self.settings.clone(), PART_BYTES);
        let (export, total) = self.permit.write(Export { translation, is_long, has_more: false }).await?;

        let (points, refused) = export.translation.counts();
        match refused.first.clone() {
            Some(first) => {
                let series = refused.metric.clone().unwrap_or_default();
                let example = RefusedSamples { count: refused.points, message: first.clone(), series };
                self.permit.report_refused(UNTRANSLATED, example);
                let is_failure = refused.is_failure;
                // A partial success promises that all other points are stored.
                if !is_failure {
                    total.write_result()?;
                }
                Err(ExportError::Untranslated { first, refused: refused.points, points, is_failure })
            }
            None => Ok(total.write_result()?),
        }
    }

    async fn message(&self, body: Bytes) -> Result<Bytes, ExportError> {
        let format = self.format;
        let encoding = self.encoding;
        let limits = self.permit.receiver().body_limits();
        let is_long = encoding == Encoding::Gzip || (format == Format::Json && body.len() > INLINE_BODY_BYTES_MAX);
        let memory = self.permit.memory.clone();
        let unpack = move || unpack(body, format, encoding, limits, &memory);
        if is_long { self.permit.receiver().decode_off_thread(unpack).await? } else { unpack() }
    }
}

/// Adapts an export request to the pipeline's `Decode` trait.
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
        options: DecodeOptions<'_>,
        buffer: &'b mut Vec<u8>,
        _: &mut Rejections,
    ) -> Result<&'b [u8], WriteError> {
        buffer.clear();
        let is_first = !self.has_more;
        self.has_more = self.translation.next(buffer)?;
        options.memory.meter().add(buffer.len())?;
        // Validate the rest first, so that nothing is stored from a request that is malformed further on.
        if self.has_more && is_first {
            let deltas = self.translation.check()?;
            options.memory.meter().add(deltas * delta_id::POINT_BYTES)?;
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

/// Decompresses the body and converts it to protobuf, if necessary.
fn unpack(
    body: Bytes,
    format: Format,
    encoding: Encoding,
    limits: BodyLimits,
    memory: &RequestMemory,
) -> Result<Bytes, ExportError> {
    let body = match encoding {
        Encoding::Identity => body,
        Encoding::Gzip => gunzip(&body, limits, memory)?,
    };
    if format == Format::Protobuf {
        return Ok(body);
    }
    let message = json::to_protobuf(&body).map_err(ExportError::Json)?;
    memory.meter().add(message.len())?;
    Ok(message.into())
}

fn gunzip(body: &[u8], limits: BodyLimits, memory: &RequestMemory) -> Result<Bytes, WriteError> {
    let mut collector = BodyCollector::new(Encoding::Gzip, limits, Vec::new());
    let mut meter = memory.meter();
    for piece in body.chunks(GZIP_PIECE_BYTES) {
        let before = collector.decompressed_bytes();
        collector.push(piece)?;
        meter.add(collector.decompressed_bytes() - before)?;
    }
    Ok(collector.finish()?.into())
}
