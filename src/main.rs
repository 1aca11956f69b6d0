//! Pharos: Prometheus, its long-term storage and its Alertmanager as one cluster of identical nodes.

use std::process::ExitCode;

use pharos_cli::{Manual, MeteredAllocator};
use tikv_jemallocator::Jemalloc;

#[global_allocator]
static ALLOCATOR: MeteredAllocator<Jemalloc> = MeteredAllocator(Jemalloc);

/// Limits the freed blocks that each thread caches, and uses one arena per core instead of four. A node has dozens of
/// mostly idle threads, which would otherwise hold as much memory as tens of thousands of series.
///
/// Heap profiles need the stack of one allocation in every 4 MiB, which is rare enough to be always on.
#[expect(unsafe_code, reason = "jemalloc reads its options from this symbol, as a pointer to a C string")]
#[unsafe(export_name = "_rjem_malloc_conf")]
static ALLOCATOR_OPTIONS: &[u8; 88] =
    b"tcache_max:4096,tcache_ncached_max:1-448:64,narenas_ratio:1,prof:true,lg_prof_sample:22\0";

static MANUAL: Manual = Manual::new(&include!(concat!(env!("OUT_DIR"), "/pages.rs")));

fn main() -> ExitCode {
    pharos_cli::run(std::env::args_os(), &MANUAL)
}
