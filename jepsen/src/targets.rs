//! Scrape targets that record which node scrapes them.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use anyhow::Result;
use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::caller;
use crate::history::{Action, EventDetails, Kind, Recorder, Scrape};
use crate::receiver::NUMBER;

/// The metric that has a series for each fault of a target, with its number in the label `number`.
pub const FAULT_METRIC: &str = "jepsen_fault";
/// The metrics on the first and on the last line of a target, and one that has a new series in each scrape. The value of
/// all three is the number of the scrape.
pub const FIRST_METRIC: &str = "jepsen_scrapes_total";
pub const LAST_METRIC: &str = "jepsen_last";
pub const NEW_METRIC: &str = "jepsen_new";
pub const JOB: &str = "jepsen-targets";

/// Controls the responses of the targets. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct Control(Arc<Mutex<Conditions>>);

#[derive(Debug, Default)]
pub struct Conditions {
    /// The numbers of the faults, which are dealt to the targets in turn.
    pub faults: BTreeSet<u32>,
    /// The nodes whose scrapes fail, as if they were cut off from the targets.
    pub refused_nodes: Vec<String>,
    /// The number of further series of the first target.
    pub large_target_series: u64,
}

impl Control {
    pub fn lock(&self) -> MutexGuard<'_, Conditions> {
        self.0.lock().expect("no holder panics")
    }
}

/// Returns the scrape configuration for the targets.
pub fn scrape_config(addresses: &[SocketAddr], interval_seconds: u64) -> String {
    let targets = addresses.iter().map(|address| format!("'{address}'")).collect::<Vec<_>>().join(", ");
    let sends_name = caller::setting();
    format!(
        "scrape_configs:\n- job_name: {JOB}\n  scrape_interval: {interval_seconds}s\n  scrape_timeout: \
         {interval_seconds}s\n  {sends_name}\n  static_configs: [{{targets: [{targets}]}}]\n"
    )
}

/// Starts `count` targets, each on its own port. They run until the returned set is dropped.
pub async fn serve(
    host: IpAddr,
    count: usize,
    control: &Control,
    recorder: &Recorder,
) -> Result<(Vec<SocketAddr>, JoinSet<()>)> {
    let mut addresses = Vec::new();
    let mut tasks = JoinSet::new();
    for number in 0..count {
        let listener = TcpListener::bind((host, 0)).await?;
        addresses.push(listener.local_addr()?);
        let target = Arc::new(Target {
            number,
            count,
            control: control.clone(),
            scrapes: AtomicU64::new(0),
            recorder: recorder.clone(),
        });
        tasks.spawn(accept(listener, target));
    }
    Ok((addresses, tasks))
}

#[derive(Debug)]
struct Target {
    number: usize,
    /// The number of all targets.
    count: usize,
    control: Control,
    scrapes: AtomicU64,
    recorder: Recorder,
}

async fn accept(listener: TcpListener, target: Arc<Target>) {
    let mut connections = JoinSet::new();
    loop {
        // A failed connection shows up in the history as a missing scrape.
        let Ok((stream, _)) = listener.accept().await else { continue };
        let target = Arc::clone(&target);
        connections.spawn(async move {
            let service = service_fn(|request| {
                let response = target.respond(&request);
                async move { Ok::<_, Infallible>(response) }
            });
            drop(http1::Builder::new().serve_connection(TokioIo::new(stream), service).await);
        });
        while connections.try_join_next().is_some() {}
    }
}

impl Target {
    fn respond(&self, request: &Request<Incoming>) -> Response<Full<Bytes>> {
        let node = caller::name(request.headers());
        let conditions = self.control.lock();
        if conditions.refused_nodes.iter().any(|refused| refused == node) {
            let response = Response::builder().status(StatusCode::SERVICE_UNAVAILABLE);
            return response.body(Full::default()).expect("a well-formed response");
        }
        let action = Action::Scrape(Scrape { target: format!("t{}", self.number) });
        self.recorder.record(0, Kind::Ok, action, EventDetails::node(node));
        let scrapes = self.scrapes.fetch_add(1, Ordering::Relaxed) + 1;
        let mut text = format!("# TYPE jepsen_scrapes counter\n{FIRST_METRIC} {scrapes}\n");
        if self.number == 0 {
            // The values compress badly, so that a scrape fills several Raft entries.
            let line =
                |series: u64| format!("jepsen_ballast{{series=\"{series}\"}} {}\n", ((series + scrapes) as f64).sin());
            text.extend((0..conditions.large_target_series).map(line));
        }
        let own = conditions.faults.iter().filter(|fault| **fault as usize % self.count == self.number);
        text.extend(own.map(|fault| format!("{FAULT_METRIC}{{{NUMBER}=\"{fault}\"}} 1\n")));
        text += &format!("{NEW_METRIC}{{scrape=\"{scrapes}\"}} {scrapes}\n{LAST_METRIC} {scrapes}\n");

        let response = Response::builder().header("content-type", "text/plain; version=0.0.4");
        response.body(Full::new(text.into())).expect("a well-formed response")
    }
}
