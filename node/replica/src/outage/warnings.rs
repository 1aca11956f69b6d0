//! Says what the result of a read during an outage may lack.

use pharos_watch::Latest;

use super::Outage;

impl Outage {
    /// Returns a warning about all that has been read so far, or none if it is complete.
    pub fn warnings(&self) -> Vec<String> {
        let read = self.read.lock().clone();
        let stale = read.iter().filter(|partition| self.best.contains_key(partition)).count();
        let unreachable = read.len() - stale;
        let total = self.local.cluster.partitions();

        let mut gaps = Vec::new();
        if stale > 0 {
            gaps.push(format!("no quorum for {stale} of {total} partitions, so their newest samples may be missing"));
        }
        if unreachable > 0 {
            gaps.push(format!(
                "no quorum and no replica for {unreachable} of {total} partitions, so their samples that are not yet in data files are missing"
            ));
        }
        if self.unconfirmed.metadata {
            gaps.push("no quorum for the metadata, so the newest data files and deletions may be missing".to_owned());
        }
        if gaps.is_empty() {
            return Vec::new();
        }

        let missing = self.missing_addresses();
        if !missing.is_empty() {
            gaps.push(format!("{} cannot be reached", missing.join(", ")));
        }
        vec![format!("partial response: {}", gaps.join("; "))]
    }

    fn missing_addresses(&self) -> Vec<String> {
        let locator = &self.local.locator;
        let topology = locator.topology.latest();
        let others = || topology.storage_members().map(|member| &member.spec).filter(|spec| spec.id != locator.own);
        let alive = locator.liveness.filter_alive(others().map(|spec| spec.id));
        others().filter(|spec| !alive.contains(&spec.id)).map(|spec| spec.peer.clone()).collect()
    }
}
