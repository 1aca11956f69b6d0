//! The R-health workload, which runs `pharos cluster status` against each node as an operator would.

use std::path::PathBuf;

use super::Shared;
use super::pace::Pace;
use crate::env::status_command::says_all_well;
use crate::history::{Action, EventDetails, Kind};

/// The number of times per second that each node is asked.
const RATE: f64 = 0.5;

/// Records the status of the node with the index `at` until the run stops. `program` is the binary under test.
pub async fn read_status_until_stopped(program: PathBuf, at: usize, shared: Shared) {
    let mut pace = Pace::new(RATE, shared.stop.clone());
    let process = shared.processes.next();
    while pace.turn().await {
        let Some(endpoint) = shared.endpoints.borrow().get(at).cloned() else { continue };
        let record = |kind, all_well| {
            shared.recorder.record(process, kind, Action::Health { all_well }, EventDetails::node(&endpoint.node));
        };
        record(Kind::Invoke, false);
        match says_all_well(&program, &endpoint.api).await {
            Ok(all_well) => record(Kind::Ok, all_well),
            Err(_) => record(Kind::Fail, false),
        }
    }
}
