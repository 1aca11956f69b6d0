//! The phases of a run that has a disaster instead of a schedule of faults.

use anyhow::{Result, ensure};

use super::Run;
use crate::disaster::Disaster;
use crate::env::Environment;
use crate::history::Mark;
use crate::nemesis::Outcome;
use crate::workload;

impl Run<'_> {
    pub(super) async fn disaster_phases(
        &self,
        environment: &mut Environment,
        disaster: Disaster,
        outcome: &mut Outcome,
    ) -> Result<()> {
        environment.configure(&self.config(&[])?);
        let (stop, shared) = self.share(environment, disaster.sample_clock());
        let writers = self.writers();
        // The clients start before the nodes, so that they get the first acknowledgements of the cluster.
        self.mark(Mark::LoadBegins);
        let workers = self.start_sample_clients(&writers, &shared);
        let played = disaster.play(environment, self.recorder, shared.clock).await;
        stop.send_replace(true);
        workers.join_all().await;
        self.mark(Mark::LoadEnds);
        played?;

        let complete = workload::read_everything(&writers, &shared).await;
        for node in &mut environment.nodes {
            outcome.crashes.extend(node.ended()?.map(|status| format!("{} exited by itself: {status}", node.name)));
        }
        ensure!(complete, "not everything could be read back");
        Ok(())
    }
}
