//! Webhook receivers that record their notifications and sometimes misbehave.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::caller;
use crate::history::{Action, EventDetails, Kind, Notice, Recorder};

/// The range from which the duration of a mode is drawn.
const MOOD_LASTS_MS: std::ops::Range<u64> = 2000..10_000;
/// How long a request hangs, which is longer than any delivery attempt waits.
const HANGS: Duration = Duration::from_secs(60);
/// The label that identifies an alert.
pub const NUMBER: &str = "number";
/// The names of the receivers. The route uses one of them, and each reload switches to the other.
pub const RECEIVERS: [&str; 2] = ["one", "other"];

/// How the receiver handles a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReceiverMode {
    /// Accepts the request after at most this many milliseconds.
    Well(u64),
    Fails,
    /// Responds with 429 and `Retry-After`.
    Busy,
    /// Records the request and closes the connection.
    Breaks,
    /// Records the request and never responds.
    Hangs,
}

#[derive(Debug)]
pub struct Receiver {
    recorder: Recorder,
    mood: Mutex<(ReceiverMode, fastrand::Rng)>,
}

/// Returns an `alertmanager.yml` that groups alerts by the label `group` and routes them to `receiver`.
pub fn config(address: SocketAddr, receiver: &str) -> String {
    let http = format!("http_config: {{{}}}", caller::setting());
    let webhook = |name| format!("{{name: {name}, webhook_configs: [{{url: 'http://{address}/{name}', {http}}}]}}");
    format!(
        "route: {{receiver: {receiver}, group_by: [group], group_wait: 1s, group_interval: 5s, repeat_interval: 1d}}\n\
         receivers: [{}]\n",
        RECEIVERS.map(webhook).join(", ")
    )
}

/// Starts the webhook server, which runs until the returned set is dropped.
pub async fn serve(
    host: IpAddr,
    rng: fastrand::Rng,
    recorder: &Recorder,
) -> Result<(SocketAddr, Arc<Receiver>, JoinSet<()>)> {
    let listener = TcpListener::bind((host, 0)).await?;
    let address = listener.local_addr()?;
    let receiver = Arc::new(Receiver { recorder: recorder.clone(), mood: Mutex::new((ReceiverMode::Well(100), rng)) });
    let mut tasks = JoinSet::new();
    tasks.spawn(accept(listener, Arc::clone(&receiver)));
    Ok((address, receiver, tasks))
}

async fn accept(listener: TcpListener, receiver: Arc<Receiver>) {
    let mut connections = JoinSet::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else { continue };
        let receiver = Arc::clone(&receiver);
        connections.spawn(async move {
            let service = service_fn(|request| receiver.respond(request));
            drop(http1::Builder::new().serve_connection(TokioIo::new(stream), service).await);
        });
        while connections.try_join_next().is_some() {}
    }
}

impl Receiver {
    /// Switches between modes at random until the future is dropped.
    pub async fn be_moody(self: Arc<Self>) {
        loop {
            let lasts = {
                let (mood, rng) = &mut *self.lock();
                *mood = match rng.u8(0..8) {
                    0 => ReceiverMode::Fails,
                    1 => ReceiverMode::Busy,
                    2 => ReceiverMode::Breaks,
                    3 => ReceiverMode::Hangs,
                    4 => ReceiverMode::Well(20_000),
                    _ => ReceiverMode::Well(200),
                };
                rng.u64(MOOD_LASTS_MS)
            };
            sleep(Duration::from_millis(lasts)).await;
        }
    }

    pub fn recover(&self) {
        self.lock().0 = ReceiverMode::Well(100);
    }

    fn lock(&self) -> MutexGuard<'_, (ReceiverMode, fastrand::Rng)> {
        self.mood.lock().expect("nobody panics in a bad mood")
    }

    /// Handles one notification. Returning an error closes the connection.
    async fn respond(&self, request: Request<Incoming>) -> Result<Response<Full<Bytes>>, Broken> {
        let key = request.headers().get("idempotency-key").and_then(|key| key.to_str().ok()).unwrap_or("").to_owned();
        let receiver = request.uri().path().trim_start_matches('/').to_owned();
        let node = caller::name(request.headers()).to_owned();
        let Ok(body) = request.into_body().collect().await else { return Err(Broken) };
        let body: Value = serde_json::from_slice(&body.to_bytes()).unwrap_or_default();
        let (mood, wait) = {
            let (mood, rng) = &mut *self.lock();
            (*mood, if let ReceiverMode::Well(longest) = *mood { rng.u64(0..=longest) } else { 0 })
        };
        let note = |kind| {
            let firing = numbers(&body, "firing");
            let resolved = numbers(&body, "resolved");
            let notice = Notice { key: key.clone(), receiver: receiver.clone(), firing, resolved };
            self.recorder.record(0, kind, Action::Notice(notice), EventDetails::node(&node));
        };
        match mood {
            ReceiverMode::Well(_) => {
                note(Kind::Ok);
                sleep(Duration::from_millis(wait)).await;
                Ok(build_response(StatusCode::OK, None))
            }
            ReceiverMode::Fails => Ok(build_response(StatusCode::INTERNAL_SERVER_ERROR, None)),
            ReceiverMode::Busy => Ok(build_response(StatusCode::TOO_MANY_REQUESTS, Some("2"))),
            ReceiverMode::Breaks => {
                note(Kind::Info);
                Err(Broken)
            }
            ReceiverMode::Hangs => {
                note(Kind::Info);
                sleep(HANGS).await;
                Err(Broken)
            }
        }
    }
}

/// The error that makes the server close the connection.
#[derive(Debug, thiserror::Error)]
#[error("the receiver closed the connection on purpose")]
struct Broken;

fn build_response(status: StatusCode, retry_after: Option<&str>) -> Response<Full<Bytes>> {
    let mut response = Response::builder().status(status);
    if let Some(seconds) = retry_after {
        response = response.header("retry-after", seconds);
    }
    response.body(Full::default()).expect("a well-formed response")
}

/// Returns the numbers of the alerts in a notification that have the given status.
fn numbers(body: &Value, status: &str) -> Vec<u32> {
    let alerts = body["alerts"].as_array().into_iter().flatten().filter(|alert| alert["status"] == status);
    alerts.filter_map(|alert| alert["labels"][NUMBER].as_str()?.parse().ok()).collect()
}
