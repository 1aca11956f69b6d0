//! Deterministic simulation of whole clusters in one process, on simulated time. A run is determined by its seed.
//!
//! ```text
//! faults (plan of a seed) -> run -> cluster (turmoil: hosts, network, clock) -> host: a Member, its disk, its clients
//!                             '---> checks: what clients saw, what replicas have
//! ```
//!
//! The members, openraft, HTTP/2 and the WAL are the real code. Time, the network (without TLS) and the disks
//! ([`pharos_fs::sim`]) are simulated. The layers above are in `tests/simulation`.
//!
//! **Determinism.** The seed determines everything: the plan, the network, the disks, the clients, the election timeouts
//! and tokio's own randomness (the polling order of `select!` and the wake order of `watch`). Threads take turns with the
//! tasks that wait for them ([`crate::determinism`]). Each seed runs in its own process, because tokio numbers tasks per
//! process. One use of real time remains: HTTP/2 forgets the streams that it has reset after a second.
//!
//! `PHAROS_SIM_SEED` runs one seed and prints its events; `PHAROS_SIM_LOG=info` adds the nodes' logs.
//! `PHAROS_SIM_SEEDS` sets the number of seeds to run, and `PHAROS_SIM_FIRST` the first seed.

mod checks;
mod clients;
mod cluster;
mod damage;
mod faults;
mod growth;
mod history;
mod host;
mod network;
mod quiescence;
mod run;
mod scale;
mod stop_leases;
mod store;
mod tests;
