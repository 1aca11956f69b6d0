//! Criterion micro-benchmarks (`benches/*.rs`), and `versus`, which compares Pharos with the installed peer systems.

pub mod versus;
