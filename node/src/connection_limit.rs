//! Derives the limit on HTTP connections from the limit on open files and from the memory. The HTTP server enforces it.

use prometheus::IntGauge;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tracing::{info, warn};

use crate::MemoryShares;
use crate::flags::ServerFlags;

/// The number of connections beyond the limit that are accepted while no other can be closed, so that probes get in.
pub const SPARE_CONNECTIONS: usize = 64;
/// The limit on open files is not raised beyond this. Some container runtimes allow a billion.
const OPEN_FILES_MAX: u64 = 1 << 20;
/// By default, a node has one connection for this much of its memory. An idle connection takes about an eighth of it.
const MEMORY_PER_CONNECTION_BYTES: usize = 256 << 10;
/// A small memory does not lower the default below that of Prometheus.
const DEFAULT_MIN: usize = 512;

/// The open connections of the HTTP server, and their limit.
#[derive(Clone, Debug)]
pub struct ConnectionUsage {
    pub open: IntGauge,
    pub limit: usize,
}

/// Raises the limit on open files as far as the process may, and returns the limit on connections.
pub fn establish(flags: &ServerFlags) -> usize {
    let open_files = raise_open_files();
    let requested = flags.web_connections_max;
    let limit = limit_for(requested, open_files, MemoryShares::of(flags).limit);

    if requested.is_some_and(|requested| requested > limit) {
        warn!(limit, open_files, "--web.max-connections is lowered to leave file descriptors for storage");
    } else {
        info!(limit, open_files, "connection limit");
    }
    limit
}

/// Raises the soft limit, which is often 1,024, to the hard one, as Go programs do. Returns the limit in effect.
fn raise_open_files() -> usize {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let wanted = maximum.unwrap_or(u64::MAX).min(OPEN_FILES_MAX);
    if current.is_some_and(|current| current < wanted)
        && let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum })
    {
        warn!(%error, wanted, "cannot raise the limit on open files");
    }
    getrlimit(Resource::Nofile).current.and_then(|files| usize::try_from(files).ok()).unwrap_or(usize::MAX)
}

/// Half of the descriptors are left for storage, scrapes and peers, and a quarter even if the flag asks for more.
fn limit_for(requested: Option<usize>, open_files: usize, memory_bytes: usize) -> usize {
    let (wanted, descriptors) = match requested {
        Some(requested) => (requested, open_files / 4 * 3),
        None => ((memory_bytes / MEMORY_PER_CONNECTION_BYTES).max(DEFAULT_MIN), open_files / 2),
    };
    wanted.min(descriptors.saturating_sub(SPARE_CONNECTIONS)).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: usize = 1 << 30;

    #[test]
    fn the_default_follows_the_scarcer_of_memory_and_descriptors() {
        assert_eq!(limit_for(None, 65_536, 2 * GIB), 8_192);
        assert_eq!(limit_for(None, 65_536, 64 * GIB), 32_704);
        assert_eq!(limit_for(None, 65_536, GIB / 16), 512);
        assert_eq!(limit_for(None, 1_024, 64 * GIB), 448);
    }

    #[test]
    fn the_flag_applies_as_far_as_it_leaves_descriptors_for_storage() {
        assert_eq!(limit_for(Some(512), 1_024, GIB), 512);
        assert_eq!(limit_for(Some(40_000), 65_536, GIB), 40_000);
        assert_eq!(limit_for(Some(40_000), 1_024, GIB), 704);
    }
}
