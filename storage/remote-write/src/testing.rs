//! Test doubles: in-memory partitions, and a destination that accepts and rejects samples as Prometheus does.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use futures::future::BoxFuture;
use http::HeaderValue;
use parking_lot::Mutex;
use pharos_config::Config;
use pharos_config::load::parse;
use pharos_fs::Disk;
use pharos_http_client::cloud::Clouds;
use pharos_http_client::{ClientContext, EnvironmentProxies};
use pharos_model::clock::ManualClock;
use pharos_model::labels::{iter_canonical, push_label};
use pharos_model::{PartitionId, TenantId, TimeRange, TimestampMs};

use crate::clients::Clients;
use crate::destination::Destination;
use crate::position::{Behind, DueExemplars, Position, Positions, Recipient, Record, Verdict};
use crate::source::{Selection, SeriesBatch, SeriesSamples, Source, SourceError};

/// The samples of each series, keyed by canonical labels.
pub(crate) type Samples = BTreeMap<Vec<u8>, BTreeMap<TimestampMs, u64>>;

#[derive(Debug, Default)]
struct Partition {
    samples: Samples,
    positions: Positions,
}

/// In-memory partitions that behave like replicas that are always in sync.
#[derive(Debug)]
pub(crate) struct Memory {
    partitions: Vec<Mutex<Partition>>,
    pub led: Mutex<BTreeSet<PartitionId>>,
    pub era_starts: Mutex<Vec<TimestampMs>>,
}

impl Memory {
    pub(crate) fn new(partitions: u16) -> Arc<Self> {
        let led = Mutex::new((0..partitions).map(PartitionId).collect());
        Arc::new(Self {
            partitions: (0..partitions).map(|_| Mutex::default()).collect(),
            led,
            era_starts: Mutex::default(),
        })
    }

    fn partition(&self, id: PartitionId) -> &Mutex<Partition> {
        &self.partitions[usize::from(id.0)]
    }

    /// Appends a sample as a node does.
    pub(crate) fn take(&self, partition: u16, name: &str, ts: TimestampMs, value: f64) {
        let mut labels = Vec::new();
        push_label(&mut labels, "__name__", name);
        let mut partition = self.partition(PartitionId(partition)).lock();
        let Partition { samples, positions } = &mut *partition;
        let tenant = TenantId::anonymous();
        let noting = positions.noting();
        samples.entry(labels.clone()).or_default().insert(ts, value.to_bits());
        if let Some(mut noting) = noting
            && ts <= noting.watermark(&tenant)
        {
            noting.note(&tenant, &[(labels, ts)]);
        }
    }

    pub(crate) fn all(&self) -> Samples {
        let mut all = Samples::new();
        for (labels, samples) in self.partitions.iter().flat_map(|partition| partition.lock().samples.clone()) {
            all.entry(labels).or_default().extend(samples);
        }
        all
    }
}

impl Source for Memory {
    fn led(&self) -> BTreeSet<PartitionId> {
        self.led.lock().clone()
    }

    fn position<'a>(
        &'a self,
        partition: PartitionId,
        of: &'a Recipient,
    ) -> BoxFuture<'a, Result<Option<Position>, SourceError>> {
        Box::pin(async move { Ok(self.partition(partition).lock().positions.get(of)) })
    }

    fn era_starts(&self) -> Vec<TimestampMs> {
        self.era_starts.lock().clone()
    }

    fn is_sent_before<'a>(&'a self, ts: TimestampMs, of: &'a Recipient) -> BoxFuture<'a, bool> {
        let has_sent = move |id: PartitionId| {
            let position = self.partition(id).lock().positions.get(of);
            position.is_none_or(|position| position.has_sent_before(ts, self.newest_ms(id, &of.tenant)))
        };
        Box::pin(async move { (0..self.partitions.len() as u16).map(PartitionId).all(has_sent) })
    }

    fn recipients(&self, partition: PartitionId) -> Vec<Recipient> {
        self.partition(partition).lock().positions.recipients()
    }

    fn behind(&self, partition: PartitionId, of: &Recipient) -> Behind {
        self.partition(partition).lock().positions.behind(of)
    }

    fn newest_ms(&self, partition: PartitionId, _: &TenantId) -> Option<TimestampMs> {
        let partition = self.partition(partition).lock();
        partition.samples.values().filter_map(|samples| samples.keys().next_back().copied()).max()
    }

    fn exemplars(&self, partition: PartitionId, of: &Recipient, round: &Position) -> DueExemplars {
        self.partition(partition).lock().positions.due_exemplars(of, round)
    }

    fn write(&self, partition: PartitionId, record: Record) -> BoxFuture<'_, Result<Verdict, SourceError>> {
        Box::pin(async move { Ok(self.partition(partition).lock().positions.apply(&record.encode())) })
    }

    fn select<'a>(
        &'a self,
        partition: PartitionId,
        _: &'a TenantId,
        range: TimeRange,
        metrics: &'a [String],
    ) -> BoxFuture<'a, Result<Box<dyn Selection>, SourceError>> {
        Box::pin(async move {
            let is_requested = |labels: &Vec<u8>| {
                metrics.is_empty() || iter_canonical(labels).any(|label| metrics.contains(&label.value.to_owned()))
            };
            let samples =
                self.partition(partition).lock().samples.clone().into_iter().filter(|(labels, _)| is_requested(labels));
            let of_series = |(labels, samples): (_, BTreeMap<_, _>)| {
                let (ts, values) = samples
                    .into_iter()
                    .filter(|(ts, _)| range.contains(*ts))
                    .map(|(ts, bits)| (ts, f64::from_bits(bits)))
                    .unzip();
                (labels, ts, values)
            };
            Ok(Box::new(Selected(Some(Batch(samples.map(of_series).collect())))) as Box<dyn Selection>)
        })
    }
}

struct Selected(Option<Batch>);

struct Batch(Vec<(Vec<u8>, Vec<TimestampMs>, Vec<f64>)>);

#[async_trait]
impl Selection for Selected {
    async fn next(&mut self) -> Result<Option<Box<dyn SeriesBatch>>, SourceError> {
        Ok(self.0.take().map(|batch| Box::new(batch) as Box<dyn SeriesBatch>))
    }
}

impl SeriesBatch for Batch {
    fn len(&self) -> usize {
        self.0.len()
    }

    fn series(&mut self, i: usize) -> Result<SeriesSamples<'_>, SourceError> {
        let (labels, ts, values) = &self.0[i];
        let start_ts = &[][..];
        let histogram_ts = &[][..];
        let histograms = &[][..];
        let histogram_start_ts = &[][..];
        Ok(SeriesSamples { labels, ts, values, start_ts, histogram_ts, histograms, histogram_start_ts })
    }
}

pub(crate) fn clients(clock: &Arc<ManualClock>) -> Clients {
    let context = ClientContext {
        fs: Arc::new(Disk),
        clock: clock.clone(),
        proxies: EnvironmentProxies::default(),
        user_agent: HeaderValue::from_static("Pharos/test"),
        servers: None,
    };
    Clients { context, clouds: Clouds::default() }
}

/// Builds the destinations for a list of `remote_write` entries.
pub(crate) fn destinations(entries: &str, clock: &Arc<ManualClock>) -> Vec<Destination> {
    let config: Config = parse(&format!("remote_write: [{entries}]")).unwrap().unwrap();
    Destination::all(&config, &clients(clock)).unwrap()
}

/// The samples that a destination has stored. Like Prometheus, it rejects a whole request if one sample is older than
/// the newest of its series.
#[derive(Debug, Default)]
pub(crate) struct Receiver {
    pub samples: Samples,
    pub refused: usize,
}

impl Receiver {
    /// Handles a request body and returns the response status.
    pub(crate) fn take(&mut self, body: &[u8]) -> u16 {
        let request = snap::raw::Decoder::new().decompress_vec(body).unwrap();
        let series: Vec<_> = fields(&request).into_iter().map(|(_, series)| decode(series)).collect();
        let is_known = |(labels, samples): &(Vec<u8>, Vec<(TimestampMs, u64)>)| {
            let newest = self.samples.get(labels).and_then(|known| known.last_key_value());
            newest.is_some_and(|(newest, bits)| {
                samples.iter().any(|(ts, own)| ts < newest || ts == newest && own != bits)
            })
        };
        if series.iter().any(is_known) {
            self.refused += 1;
            return 400;
        }
        for (labels, samples) in series {
            self.samples.entry(labels).or_default().extend(samples);
        }
        200
    }
}

fn decode(series: &[u8]) -> (Vec<u8>, Vec<(TimestampMs, u64)>) {
    let mut labels = Vec::new();
    let mut samples = Vec::new();
    for (field, bytes) in fields(series) {
        match field {
            1 => {
                let texts: Vec<_> =
                    fields(bytes).into_iter().map(|(_, text)| std::str::from_utf8(text).unwrap()).collect();
                push_label(&mut labels, texts[0], texts[1]);
            }
            // A value of 0 is omitted from the encoding.
            2 if bytes[0] == 9 => {
                samples.push((varint(&mut &bytes[10..]) as i64, u64::from_le_bytes(bytes[1..9].try_into().unwrap())))
            }
            2 => samples.push((varint(&mut &bytes[1..]) as i64, 0)),
            _ => panic!("field {field} of a series"),
        }
    }
    (labels, samples)
}

/// Splits a protobuf message that has only length-delimited fields.
fn fields(mut bytes: &[u8]) -> Vec<(u64, &[u8])> {
    let mut fields = Vec::new();
    while !bytes.is_empty() {
        let tag = varint(&mut bytes);
        assert_eq!(tag & 7, 2, "wire type");
        let length = varint(&mut bytes) as usize;
        let (field, rest) = bytes.split_at(length);
        fields.push((tag >> 3, field));
        bytes = rest;
    }
    fields
}

fn varint(bytes: &mut &[u8]) -> u64 {
    let mut value = 0;
    for shift in (0..).step_by(7) {
        let (first, rest) = bytes.split_first().unwrap();
        *bytes = rest;
        value |= u64::from(first & 0x7f) << shift;
        if first & 0x80 == 0 {
            break;
        }
    }
    value
}
