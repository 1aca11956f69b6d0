//! Tests scrapes that fail because the node has no memory for their bodies.

use futures::StreamExt;
use futures::future::BoxFuture;
use pharos_test_server::streamed;

use super::*;

#[derive(Clone, Debug)]
struct Announced {
    up: String,
    since_ms: TimestampMs,
    was_stored: bool,
}

#[derive(Debug, Default)]
struct Listener {
    sink: Arc<Recorder>,
    first: Mutex<Option<Announced>>,
}

impl StarvationListener for Listener {
    fn starved<'a>(&'a self, target: &'a Target, since_ms: TimestampMs) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            // An append that did not wait for this call would overtake it here.
            tokio::time::sleep(Duration::from_millis(20)).await;
            let up = format!(r#"{{__name__="up", instance="x", job="{}"}}"#, target.labels.get_or_empty("job"));
            let was_stored = has_failure(&self.sink, &up, since_ms);
            self.first.lock().get_or_insert(Announced { up, since_ms, was_stored });
        })
    }
}

fn has_failure(sink: &Recorder, up: &str, at: TimestampMs) -> bool {
    sink.samples(up).iter().any(|sample| sample.ts == at && sample.value == 0.0)
}

#[tokio::test]
async fn a_starved_scrape_is_announced_before_it_is_stored() {
    let stalled = || futures::stream::iter([Bytes::from_static(b"# a comment")]).chain(futures::stream::pending());
    let server = TestServer::start(move |_| streamed("text/plain", stalled())).await;
    let listener = Arc::new(Listener::default());
    // Without a pool, one body at a time is read, and the others wait for it.
    let world = World::within(Setting {
        sink: listener.sink.clone(),
        timeout_min: Duration::from_millis(300),
        bodies_bytes_max: 0,
        starvation_listener: Some(listener.clone()),
        ..Setting::default()
    });
    let address = server.address.to_string();
    let jobs = ["a", "b", "c"];
    world.discover(&jobs.map(|name| (name, address.as_str())));
    world.apply(&jobs.map(|name| job(name, "body_size_limit: 1MB"))).await;

    world.sink.wait_for("announced", |_| listener.first.lock().is_some()).await;
    let Announced { up, since_ms, was_stored } = listener.first.lock().clone().unwrap();
    assert!(!was_stored);
    world.sink.wait_for("stored", |sink| has_failure(sink, &up, since_ms)).await;
}
