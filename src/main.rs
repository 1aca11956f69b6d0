//! Pharos: Prometheus, its long-term storage and its Alertmanager as one cluster of identical nodes.

use std::process::ExitCode;

use pharos_cli::MeteredAllocator;
use tikv_jemallocator::Jemalloc;

#[global_allocator]
static ALLOCATOR: MeteredAllocator<Jemalloc> = MeteredAllocator(Jemalloc);

fn main() -> ExitCode {
    pharos_cli::run(std::env::args_os())
}
