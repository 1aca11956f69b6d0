//! `/debug/pprof`: CPU and heap profiles of this node, in the format that `go tool pprof` reads.
//!
//! Nothing samples the CPU until a request asks for it. Allocations are always sampled, as `src/main.rs` configures.

mod cpu;
mod encode;
mod heap;
mod symbols;
mod wire;

use std::sync::{Arc, mpsc};
use std::time::Duration;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::header;
use pharos_memory::MemoryKind;
use pharos_node::App;

use self::encode::Profile;
use self::symbols::Mapping;
use crate::error::{ApiError, ErrorType};
use crate::params::Params;

/// The default of `seconds`, which is that of Go, and its maximum.
const CPU_SECONDS_DEFAULT: u64 = 30;
const CPU_SECONDS_MAX: u64 = 300;
/// The query memory that a profile holds while it is taken. It covers the sampler's tables and the debug symbols.
const PROFILE_BYTES: usize = 256 << 20;

pub(crate) const INDEX: &str = "\
profile?seconds=30  Where this node spends CPU time during the next seconds.
heap                Where the memory that is now in use was allocated.

Read them with `go tool pprof URL`.
";

/// The reason why a profile could not be taken.
#[derive(Debug, thiserror::Error)]
enum ProfileError {
    #[error("another CPU profile is being taken: try again when it has ended")]
    Running,
    #[error("cannot sample the CPU, which needs a writable temporary directory: {0}")]
    Sampler(pprof::Error),
    #[error("the allocator cannot write a heap profile, as when its option `prof` is off: {0}")]
    Allocator(tikv_jemalloc_ctl::Error),
    #[error("the allocator's heap profile has an unknown format")]
    Format,
    #[error("cannot take the profile: {0}")]
    Io(#[from] std::io::Error),
}

pub(crate) async fn cpu(State(app): State<Arc<App>>, params: Params) -> Response {
    let seconds = match params.get("seconds").map(str::parse) {
        None => CPU_SECONDS_DEFAULT,
        Some(Ok(seconds @ 1..=CPU_SECONDS_MAX)) => seconds,
        Some(_) => {
            let reason = format!("it must be a whole number from 1 to {CPU_SECONDS_MAX}");
            return ApiError::invalid_parameter("seconds", reason).into_plain();
        }
    };

    // A client that leaves drops the sender, which ends the sampling early.
    let (_sender, receiver) = mpsc::channel::<()>();
    let wait = move || receiver.recv_timeout(Duration::from_secs(seconds)).unwrap_or_default();
    respond(&app, move |mappings| cpu::sample_during(wait, mappings)).await
}

pub(crate) async fn heap(State(app): State<Arc<App>>) -> Response {
    respond(&app, |_| heap::dump()).await
}

/// Takes a profile on a thread of its own, and names its functions.
async fn respond(
    app: &App,
    take: impl FnOnce(&[Mapping]) -> Result<Profile, ProfileError> + Send + 'static,
) -> Response {
    // Looking into a node that is short of memory must not be what kills it.
    let memory = app.memory.account(MemoryKind::Metadata);
    if let Err(error) = memory.try_grow(PROFILE_BYTES) {
        let message = format!("a profile needs {} MiB of the memory for queries: {error}", PROFILE_BYTES >> 20);
        return ApiError::temporary(message).into_plain();
    }

    let started_ms = app.clock.now_ms();
    let taken = tokio::task::spawn_blocking(move || -> Result<Vec<u8>, ProfileError> {
        let mappings = symbols::mappings()?;
        let profile = take(&mappings)?;
        let encoded = encode::encode(&profile, started_ms, &mappings, symbols::resolve);
        symbols::release();
        drop(memory);
        Ok(encoded?)
    });

    let error = match taken.await {
        Ok(Ok(body)) => return ([(header::CONTENT_TYPE, "application/octet-stream")], body).into_response(),
        Ok(Err(error @ ProfileError::Running)) => ApiError::new(ErrorType::Conflict, error.to_string()),
        Ok(Err(error)) => ApiError::new(ErrorType::Internal, error.to_string()),
        Err(error) => ApiError::new(ErrorType::Internal, error.to_string()),
    };
    error.into_plain()
}
