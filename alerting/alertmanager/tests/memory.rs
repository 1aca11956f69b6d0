//! Measures the memory that a node uses for each alert that is firing, has been sent, and is posted again. The test has
//! its own process, because the allocations of other tests would be counted too.

#![expect(unsafe_code, reason = "an allocator that counts")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use pharos_alertmanager::alerts::merge::PostedAlert;
use pharos_alertmanager::config::Config;
use pharos_alertmanager::dispatch::{ActiveConfig, Command, Context, Dispatcher, Options};
use pharos_alertmanager::matcher::Grammar;
use pharos_alertmanager::mute::silence::Silence;
use pharos_alertmanager::send::SendResult;

const ALERTS: usize = 20_000;
const GROUPS: usize = 800;
/// The allowed bytes for each alert. An alert's strings take 330 bytes, of which 70 are the same for all alerts.
const BYTES_MAX: usize = 1000;
const CONFIG: &str = "
route: {receiver: team, group_by: [group], group_wait: 10s}
receivers: [{name: team, webhook_configs: [{url: 'http://localhost'}]}]
";
const SILENCE: &str = r#"{"version": 1, "matchers": [{"name": "job", "op": "!=", "value": "node"}],
    "starts_at_ms": 0, "ends_at_ms": 9000000, "updated_at_ms": 0, "created_by": "", "comment": ""}"#;

struct Counting;

static BYTES: AtomicUsize = AtomicUsize::new(0);

#[global_allocator]
static ALLOCATOR: Counting = Counting;

// SAFETY: every call is forwarded to the system allocator with its arguments unchanged.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        BYTES.fetch_add(layout.size(), Ordering::Relaxed);
        // SAFETY: as above.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        BYTES.fetch_sub(layout.size(), Ordering::Relaxed);
        // SAFETY: as above.
        unsafe { System.dealloc(at, layout) }
    }
}

fn context(second: i64) -> Context {
    let monotonic = Duration::from_secs(second as u64);
    Context { now: second * 1000, monotonic, alive_peers: Arc::default(), members: 1, acquires_no_leases: false }
}

fn post(dispatcher: &mut Dispatcher, second: i64) {
    for number in 0..ALERTS {
        let text = |(name, text): (&str, String)| (name.to_owned(), text);
        let labels = [
            ("alertname", "InstanceHasTooFewReplicas".to_owned()),
            ("group", format!("group-{}", number % GROUPS)),
            ("instance", format!("host-{number}.example.org:9100")),
            ("job", "node".to_owned()),
            ("severity", "warning".to_owned()),
        ];
        let annotations = [
            ("runbook_url", "https://example.org/runbook".to_owned()),
            ("summary", format!("host-{number} has too few replicas")),
        ];
        let alert = PostedAlert {
            labels: labels.map(text).into(),
            annotations: annotations.map(text).into(),
            starts_at: Some(1_000_000),
            ends_at: Some(second * 1000 + 300_000),
            generator_url: "http://prometheus.example.org/graph?g0.expr=up&g0.tab=1".to_owned(),
            ..PostedAlert::default()
        };
        assert!(dispatcher.post(vec![alert], false, &context(second)).limited.is_empty());
    }
    drop(dispatcher.unsaved());
}

/// Sends the notifications that are due at `second`, and returns their number.
fn notify(dispatcher: &mut Dispatcher, second: i64) -> usize {
    let ctx = context(second);
    let mut notified = 0;
    let mut commands = dispatcher.tick(&ctx);
    while dispatcher.wake_after(&ctx).is_zero() {
        commands.extend(dispatcher.tick(&ctx));
    }
    while let Some(command) = commands.pop() {
        commands.extend(match command {
            Command::Attempt(key) => {
                notified += dispatcher.begin(&key, &ctx).1.map_or(0, |attempt| attempt.message.firing.len());
                dispatcher.attempted(&key, SendResult::Accepted { receiver_data: Default::default() }, 0.5, &ctx)
            }
            Command::Save(key) => dispatcher.saved(&key, &ctx),
            Command::Send { .. } => Vec::new(),
        });
    }
    drop(dispatcher.unsaved());
    notified
}

#[test]
fn an_alert_takes_little_more_than_its_texts() {
    let options = Options {
        settle_timeout: Duration::ZERO,
        retention_ms: 432_000_000,
        alerts: Default::default(),
        external_url: "http://localhost".into(),
    };
    let active_config = ActiveConfig::new(Config::parse(CONFIG, Path::new(""), Grammar::Either).unwrap(), 1);
    let before = BYTES.load(Ordering::Relaxed);
    let mut dispatcher = Dispatcher::new(1, options.clone(), active_config.clone(), Vec::new(), &context(1000));
    // Each alert remembers that it has been compared with this silence.
    dispatcher.silencer_mut().put(Silence::from_stored("1", SILENCE).unwrap());
    post(&mut dispatcher, 1000);
    assert_eq!(notify(&mut dispatcher, 1100), ALERTS);
    post(&mut dispatcher, 1200);
    assert_eq!(notify(&mut dispatcher, 1201), 0);
    let bytes = |before: usize| (BYTES.load(Ordering::Relaxed) - before) / ALERTS;
    assert!(bytes(before) <= BYTES_MAX, "an alert takes {} bytes", bytes(before));

    let disk = serde_json::to_vec(&dispatcher.records()).unwrap();
    drop(dispatcher);
    let before = BYTES.load(Ordering::Relaxed);
    let disk = serde_json::from_slice(&disk).unwrap();
    let dispatcher = Dispatcher::new(1, options, active_config, disk, &context(1300));
    assert!(bytes(before) <= BYTES_MAX, "after a restart an alert takes {} bytes", bytes(before));
    drop(dispatcher);
}
