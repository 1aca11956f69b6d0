//! Pharos: Prometheus, its long-term storage and its Alertmanager as one cluster of identical nodes.

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    pharos_cli::run(std::env::args_os())
}
