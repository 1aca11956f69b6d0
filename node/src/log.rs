//! The process log, in the format of Prometheus (Go's slog). Each event is one line on standard error, in logfmt or
//! JSON. A line has the keys `time`, `level` and `msg`, then the event's fields, then the fields of the enclosing
//! spans. Spans are created only at level `debug`.

use std::fmt::{self, Write as _};
use std::io;
use std::sync::OnceLock;

use chrono::{DateTime, SecondsFormat, Utc};
use pharos_model::causes::with_causes;
use pharos_model::redact;
use serde_json::{Map, Value};
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, MakeWriter};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::registry::{LookupSpan, Registry, Scope};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, reload};

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Logfmt,
    Json,
}

/// The handle for changing the log level at run time.
static FILTER: OnceLock<reload::Handle<EnvFilter, Registry>> = OnceLock::new();

/// Starts logging at level `debug`, `info`, `warn` or `error`. `RUST_LOG` refines the filter if it is set.
pub fn init(level: &str, format: Format) {
    let (filter, handle) = reload::Layer::new(filter(level));
    subscriber(filter, format, io::stderr).init();
    let _ = FILTER.set(handle);
}

/// Changes the log level.
pub fn set_level(level: &str) {
    if let Some(handle) = FILTER.get() {
        // This fails only if the subscriber has been dropped.
        let _ = handle.reload(filter(level));
    }
}

/// The old and new names of modules that have moved, so that filters with the old names keep working.
const MOVED_MODULES: [(&str, &str); 16] = [
    ("pharos_ingest::discovery", "pharos_discovery"),
    ("pharos_ingest::http_client", "pharos_http_client"),
    ("pharos_alerting", "pharos_alertmanager"),
    ("pharos_alerting::rules", "pharos_rules"),
    ("pharos::app", "pharos_node"),
    ("pharos::node", "pharos_node"),
    ("pharos::node::replicas", "pharos_replica"),
    ("pharos::node::write", "pharos_write"),
    ("pharos::node::maintenance", "pharos_maintenance"),
    ("pharos::node::restore", "pharos_maintenance::restore"),
    ("pharos::node::recovery", "pharos_maintenance::recovery"),
    ("pharos::node::auth", "pharos_auth"),
    ("pharos::flags", "pharos_node::flags"),
    ("pharos::http", "pharos_http"),
    ("pharos::server", "pharos_http::process"),
    ("pharos::cli", "pharos_cli"),
];

fn filter(level: &str) -> EnvFilter {
    let level: LevelFilter = level.parse().unwrap_or(LevelFilter::INFO);
    let refined = std::env::var(EnvFilter::DEFAULT_ENV).unwrap_or_default();
    EnvFilter::builder()
        .with_default_directive(level.into())
        .parse_lossy(with_moved_modules(&refined))
        // openraft logs every election of every group and every unreachable node. Pharos logs the relevant events
        // itself.
        .add_directive("openraft=off".parse().expect("a fixed directive"))
        // Likewise, chitchat logs every delta that arrives late.
        .add_directive("chitchat=off".parse().expect("a fixed directive"))
}

/// Copies directives for the old names in [`MOVED_MODULES`] to the new names. The original directives come last, so
/// explicit ones for the new names win.
fn with_moved_modules(directives: &str) -> String {
    let mut moved = Vec::new();
    for directive in directives.split(',') {
        let (target, rest) = directive.split_at(directive.find(['=', '[']).unwrap_or(directive.len()));
        for (old, new) in MOVED_MODULES {
            // A directive applies to all modules whose name starts with its target.
            let inner = if old.starts_with(target) { Some("") } else { target.strip_prefix(old) };
            if let Some(inner) = inner.filter(|_| !new.starts_with(target)) {
                moved.push((target.len(), format!("{new}{inner}{rest},")));
            }
        }
    }
    // Put the longest target last, because the most specific directive must win.
    moved.sort_by_key(|(length, _)| *length);
    moved.into_iter().map(|(_, directive)| directive).collect::<String>() + directives
}

fn subscriber<W>(filter: impl Layer<Registry> + Send + Sync, format: Format, writer: W) -> impl Subscriber + Send + Sync
where
    W: for<'w> MakeWriter<'w> + Send + Sync + 'static,
{
    let lines = tracing_subscriber::fmt::layer().with_writer(writer).event_format(Lines { format });
    tracing_subscriber::registry().with(filter).with(SpanFields).with(lines)
}

/// A layer that stores the fields of each span, so that events inside the span can include them.
struct SpanFields;

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for SpanFields {
    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        let mut fields = Fields::default();
        attributes.record(&mut fields);
        if let Some(span) = context.span(id) {
            span.extensions_mut().insert(fields);
        }
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, context: Context<'_, S>) {
        if let Some(span) = context.span(id)
            && let Some(fields) = span.extensions_mut().get_mut::<Fields>()
        {
            values.record(fields);
        }
    }
}

/// A formatter that writes each event as one line.
struct Lines {
    format: Format,
}

impl<S, N> FormatEvent<S, N> for Lines
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let now: DateTime<Utc> = std::time::SystemTime::now().into();
        let mut fields = Fields::default();
        event.record(&mut fields);
        for span in context.event_scope().into_iter().flat_map(Scope::from_root) {
            if let Some(of_span) = span.extensions().get::<Fields>() {
                fields.add(of_span);
            }
        }
        writer.write_str(&line(self.format, now, *event.metadata().level(), &fields))?;
        writer.write_char('\n')
    }
}

/// The message of an event, and its other fields in their original order.
#[derive(Default)]
struct Fields {
    message: String,
    rest: Vec<(&'static str, Value)>,
}

impl Fields {
    fn push(&mut self, field: &Field, value: Value) {
        self.rest.push((field.name(), value));
    }

    /// Adds the fields of `others`, except those whose name is already present.
    fn add(&mut self, others: &Self) {
        for (name, value) in &others.rest {
            if !self.rest.iter().any(|(known, _)| known == name) {
                self.rest.push((*name, value.clone()));
            }
        }
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        // Libraries and the responses of other servers quote URLs too, so a type of ours cannot cover them all.
        let value = redact::urls_in(value).into_owned();
        if field.name() == "message" {
            self.message = value;
        } else {
            self.push(field, value.into());
        }
    }

    fn record_error(&mut self, field: &Field, value: &(dyn std::error::Error + 'static)) {
        self.record_str(field, &with_causes(value));
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.push(field, value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.push(field, value.into());
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.push(field, value.into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.push(field, value.into());
    }
}

fn line(format: Format, now: DateTime<Utc>, level: Level, fields: &Fields) -> String {
    let time = now.to_rfc3339_opts(SecondsFormat::Millis, true);
    let level = level.as_str();
    match format {
        Format::Json => {
            let mut object = Map::new();
            object.insert("time".into(), time.into());
            object.insert("level".into(), level.into());
            object.insert("msg".into(), fields.message.clone().into());
            object.extend(fields.rest.iter().map(|(name, value)| ((*name).to_owned(), value.clone())));
            Value::Object(object).to_string()
        }
        Format::Logfmt => {
            let mut out = format!("time={time} level={level} msg={}", logfmt(&fields.message));
            for (name, value) in &fields.rest {
                let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                let _ = write!(out, " {name}={}", logfmt(&text));
            }
            out
        }
    }
}

/// Quotes a value if logfmt requires it.
fn logfmt(text: &str) -> String {
    let plain =
        !text.is_empty() && !text.contains(|c: char| c.is_whitespace() || c.is_control() || c == '"' || c == '=');
    if plain { text.to_owned() } else { pharos_model::labels::quote(text) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_formats_carry_the_same_keys() {
        let now = DateTime::from_timestamp_millis(1_700_000_000_123).unwrap();
        let fields =
            Fields { message: "Listening on".into(), rest: vec![("address", "0.0.0.0:9090".into()), ("n", 3.into())] };
        assert_eq!(
            line(Format::Logfmt, now, Level::INFO, &fields),
            "time=2023-11-14T22:13:20.123Z level=INFO msg=\"Listening on\" address=0.0.0.0:9090 n=3"
        );
        assert_eq!(
            line(Format::Json, now, Level::INFO, &fields),
            r#"{"time":"2023-11-14T22:13:20.123Z","level":"INFO","msg":"Listening on","address":"0.0.0.0:9090","n":3}"#
        );
    }

    /// A writer that captures log output.
    #[derive(Clone, Default)]
    struct Captured(std::sync::Arc<parking_lot::Mutex<Vec<u8>>>);

    impl io::Write for Captured {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn lines_carry_the_fields_of_the_spans_around_them() {
        let written = |level: LevelFilter| {
            let captured = Captured::default();
            let writer = captured.clone();
            tracing::subscriber::with_default(subscriber(level, Format::Logfmt, move || writer.clone()), || {
                let _outer = tracing::debug_span!("outer", tenant = "a", n = 1).entered();
                let _inner = tracing::debug_span!("inner", panel = 2).entered();
                tracing::info!(n = 3, "done");
            });
            String::from_utf8(captured.0.lock().clone()).unwrap()
        };
        assert!(written(LevelFilter::DEBUG).ends_with("msg=done n=3 tenant=a panel=2\n"));
        assert!(written(LevelFilter::INFO).ends_with("msg=done n=3\n"));
    }
    #[test]
    fn filters_go_on_working_for_modules_that_were_moved() {
        for (directives, expected) in [
            ("", ""),
            ("debug", "debug"),
            ("pharos=debug", "pharos=debug"),
            ("pharos::http::api=off", "pharos_http::api=off,pharos::http::api=off"),
            ("pharos_alerting=debug", "pharos_alertmanager=debug,pharos_rules=debug,pharos_alerting=debug"),
            ("pharos_ingest::scrape=debug", "pharos_ingest::scrape=debug"),
            ("warn,pharos_ingest=off", "pharos_discovery=off,pharos_http_client=off,warn,pharos_ingest=off"),
            (
                "pharos_ingest::http_client::tls=off,pharos_ingest=info",
                "pharos_discovery=info,pharos_http_client=info,pharos_http_client::tls=off,pharos_ingest::http_client::tls=off,pharos_ingest=info",
            ),
        ] {
            assert_eq!(with_moved_modules(directives), expected);
        }
    }
}
