//! Serves one incoming connection.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;

use http::{Request, Response};
use hyper::body::Incoming;
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::time::sleep;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::server::NamedService;
use tracing::{debug, info, warn};

use super::caller::ConnectionPeer;
use super::join_server::JoinServer;
use super::transfers::PeerHandler;
use super::{JOIN_REQUEST_BYTES_MAX, ServerState};
use crate::Shared;
use crate::connect::{FRAME_BYTES_MAX, HEADERS_BYTES_MAX};
use crate::executor::{Executor, RunOn};
use crate::identity::AuthError;
use crate::metrics::GaugeGuard;
use crate::peer_record::{ConnectionMeter, MeteredIo};
use crate::self_wake::repolling;
use crate::status::{permission_denied, resource_exhausted};
use crate::transport::Io;
use crate::wire::EXCHANGE_PATH;
use crate::wire::door_server::DoorServer;
use crate::wire::peer_server::PeerServer;

/// Runs an incoming connection from the TLS handshake until it closes.
pub(super) async fn serve_connection(state: Arc<ServerState>, io: Box<dyn Io>) {
    let shared = &state.shared;
    let slot = state.unidentified.enter();
    let deadline = sleep(shared.options.introduction_timeout);
    tokio::pin!(deadline);
    let dropped = |reason: &str| shared.metrics.dropped.with_label_values(&[reason]).inc();

    let (io, certificate) = tokio::select! {
        biased;
        () = shared.stop.cancelled() => return,
        () = slot.evicted.cancelled() => return dropped("pushed_out"),
        () = &mut deadline => return dropped("silent"),
        accepted = shared.guard.secure_incoming(io) => match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                debug!(%error, "TLS handshake of a connection failed");
                return dropped("tls");
            }
        },
    };

    let wire = ConnectionMeter::new(Arc::clone(&shared.clock));
    let io = MeteredIo::new(io, Arc::clone(&wire));
    let connection_peer = Arc::new(ConnectionPeer::new(Arc::clone(shared), certificate, wire));
    let talk = pin!(talk(&state, io, Arc::clone(&connection_peer)));
    let mut talk = pin!(repolling(talk));
    tokio::select! {
        biased;
        () = shared.stop.cancelled() => return,
        () = slot.evicted.cancelled() => return dropped("pushed_out"),
        () = &mut deadline => return dropped("silent"),
        () = connection_peer.authorized.notified() => {}
        () = &mut talk => return dropped("left"),
    }
    drop(slot);

    let _open = GaugeGuard::new(&shared.metrics.connections_in);
    let mut tick = pharos_tick::ticks(shared.options.ping_every);
    loop {
        tokio::select! {
            biased;
            () = shared.stop.cancelled() => break,
            () = &mut talk => break,
            _ = tick.tick() => {
                if connection_peer.was_removed() {
                    let node = connection_peer.node.get().map(|node| node.to_string());
                    info!(node, "closed the connection of a removed node");
                    break;
                }
            }
        }
    }

    if let Some(node) = connection_peer.node.get() {
        shared.forget_unless_member(*node);
    }
}

async fn talk(state: &Arc<ServerState>, io: MeteredIo, connection_peer: Arc<ConnectionPeer>) {
    let options = &state.shared.options;
    let bytes_max = options.message_bytes_max();
    let peer = PeerServer::new(PeerHandler { state: Arc::clone(state) })
        .max_decoding_message_size(bytes_max)
        .max_encoding_message_size(bytes_max);
    let join_handler =
        DoorServer::new(JoinServer { state: Arc::clone(state), connection_peer: Arc::clone(&connection_peer) })
            .max_decoding_message_size(JOIN_REQUEST_BYTES_MAX);

    let (executor, streams) = Executor::new(state.shared.tasks.clone());
    let service = service_fn(|request: Request<Incoming>| {
        // Hyper passes the future of this request to the executor before it accepts another.
        let is_exchange = request.uri().path() == EXCHANGE_PATH;
        executor.run_next_on(if is_exchange { RunOn::ConnectionTask } else { RunOn::OwnTask });
        let state = Arc::clone(state);
        let connection_peer = Arc::clone(&connection_peer);
        let mut peer = peer.clone();
        let mut join_handler = join_handler.clone();

        async move {
            if is_for::<DoorServer<JoinServer>>(&request) {
                let Ok(_permit) = state.join_requests.try_acquire() else {
                    return reject(
                        &state.shared,
                        "too_many_questions",
                        resource_exhausted("too many concurrent join requests, retry later".to_owned()),
                    );
                };
                return join_handler.call(request).await;
            }
            respond(&connection_peer, &mut peer, request).await
        }
    });

    let connection = Builder::new(executor.clone())
        .timer(TokioTimer::new())
        .initial_stream_window_size(options.stream_window_bytes)
        .initial_connection_window_size(options.connection_window_bytes())
        .max_concurrent_streams(options.streams_max())
        // A peer may cancel all of its streams at once.
        .max_pending_accept_reset_streams(options.streams_max() as usize)
        .max_frame_size(FRAME_BYTES_MAX)
        .max_header_list_size(HEADERS_BYTES_MAX)
        .max_send_buf_size(options.stream_window_bytes as usize)
        .keep_alive_interval(options.silence_max)
        .keep_alive_timeout(options.silence_max)
        .auto_date_header(false)
        .serve_connection(TokioIo::new(io), service);

    let served = tokio::select! {
        biased;
        served = connection => served,
        never = streams => match never {},
    };
    if let Err(error) = served {
        debug!(%error, "the connection of another node broke");
    }
}

/// Authorizes a request and passes it to the peer service.
async fn respond(
    connection_peer: &ConnectionPeer,
    peer: &mut PeerServer<PeerHandler>,
    mut request: Request<Incoming>,
) -> Result<Response<Body>, Infallible> {
    match connection_peer.authorize(request.headers()) {
        Ok(from) => {
            request.extensions_mut().insert(from);
            peer.call(request).await
        }
        Err(rejection) => {
            // Any client can send requests without a caller at any rate, so these are logged only at debug level.
            match rejection {
                AuthError::NoCaller => debug!("rejected a request without a caller identity"),
                _ => warn!(refusal = %rejection, "rejected a request of another node"),
            }
            reject(&connection_peer.shared, rejection.label(), permission_denied(&rejection))
        }
    }
}

fn reject(shared: &Shared, label: &str, status: tonic::Status) -> Result<Response<Body>, Infallible> {
    shared.metrics.rejected.with_label_values(&[label]).inc();
    Ok(status.into_http())
}

fn is_for<S: NamedService>(request: &Request<Incoming>) -> bool {
    request
        .uri()
        .path()
        .strip_prefix('/')
        .and_then(|path| path.strip_prefix(S::NAME))
        .is_some_and(|rest| rest.starts_with('/'))
}
