//! Fuzzes the OTLP receiver. Any body, in protobuf or in JSON (inputs that begin with `{`), is stored, rejected or
//! partly rejected. The result is the same if the request is processed in parts.
#![no_main]

use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use pharos_append::{AppendError, AppendOutcome, SampleBatch, SeriesHandle, Sink};
use pharos_config::server::{OtlpConfig, TranslationStrategy};
use pharos_ingest::otlp::{Admission, ExportHeaders, Settings};
use pharos_ingest::receive::{MetadataStore, Metrics, Receiver, ReceiverConfig};
use pharos_model::clock::ManualClock;
use pharos_model::{LabelSet, TenantId, TimestampMs};
use tokio::runtime::{Builder, Runtime};

const NOW_MS: TimestampMs = 1_700_000_000_000;

static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_current_thread().build().expect("a runtime without drivers"));
static METRICS: LazyLock<Metrics> =
    LazyLock::new(|| Metrics::register(&prometheus::Registry::new()).expect("a registry of its own"));

fuzz_target!(|input: &[u8]| {
    // The first byte chooses the configuration.
    let Some((choice, body)) = input.split_first() else { return };
    let strategies = [
        TranslationStrategy::UnderscoreEscapingWithSuffixes,
        TranslationStrategy::UnderscoreEscapingWithoutSuffixes,
        TranslationStrategy::NoUtf8EscapingWithSuffixes,
        TranslationStrategy::NoTranslation,
    ];
    let is_set = |bit: u8| choice >> bit & 1 == 1;
    let config = OtlpConfig {
        translation_strategy: Some(strategies[usize::from(choice & 3)]),
        promote_all_resource_attributes: is_set(2),
        convert_histograms_to_nhcb: is_set(3),
        promote_scope_metadata: is_set(4),
        label_name_preserve_multiple_underscores: is_set(5),
        ..OtlpConfig::default()
    };
    let settings = Arc::new(Settings::new(config, Duration::from_secs(300)).with_features(is_set(6), is_set(7)));
    let content_type = if body.starts_with(b"{") { "application/json" } else { "application/x-protobuf" };
    let store = Arc::new(Store::default());
    let receiver = Receiver::new(
        ReceiverConfig { cache_bytes_max: 1 << 20, ..ReceiverConfig::new(1) },
        Arc::clone(&store) as Arc<dyn Sink>,
        Arc::new(MetadataStore::new(100)),
        Arc::new(ManualClock::at(NOW_MS)),
        METRICS.clone(),
    );
    // The request is sent twice: first its labels are parsed, and then its series are found by their bytes.
    let send = || {
        let headers = ExportHeaders { content_type: Some(content_type), content_encoding: None };
        let admission = RUNTIME
            .block_on(Admission::in_turn(&receiver, &TenantId::anonymous(), headers, Arc::clone(&settings)))
            .expect("one request at a time");
        let written = RUNTIME.block_on(admission.write(Bytes::copy_from_slice(body)));
        written.map_or_else(|error| error.to_string(), |summary| format!("{summary:?}"))
    };
    let first = send();
    let stored = store.take();
    assert_eq!((send(), store.take()), (first, stored));
});

/// A store that accepts samples with labels, and treats every handle that it issued as unknown.
#[derive(Debug, Default)]
struct Store(Mutex<Vec<(LabelSet, TimestampMs, u64)>>);

impl Store {
    fn take(&self) -> Vec<(LabelSet, TimestampMs, u64)> {
        std::mem::take(&mut self.0.lock().expect("no panic while locked"))
    }
}

#[async_trait]
impl Sink for Store {
    async fn append(&self, batch: Arc<SampleBatch>) -> Result<AppendOutcome, AppendError> {
        let samples = batch.fresh.iter().map(|new| (new.labels.clone(), new.sample.ts, new.sample.value.to_bits()));
        self.0.lock().expect("no panic while locked").extend(samples);
        let handles = (0..batch.fresh.len()).map(|at| Some(SeriesHandle(at as u64))).collect();
        Ok(AppendOutcome { handles, unknown_handles: (0..batch.known.len()).collect(), ..AppendOutcome::default() })
    }
}
