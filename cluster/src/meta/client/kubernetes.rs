//! Reads and changes the records of Kubernetes objects.

use std::sync::Arc;

use super::{MetaClient, MetaError};
use crate::meta::command::Command;
use crate::meta::kubernetes::{KubernetesObjects, ObjectChange};

impl MetaClient {
    /// Returns the locally applied records. Not linearizable, and does not need a quorum.
    pub fn kubernetes_objects(&self) -> Arc<KubernetesObjects> {
        self.machine.kubernetes_objects()
    }

    /// Applies a change if the records are still at its revision. A repeated change is refused.
    pub async fn change_kubernetes_objects(&self, change: ObjectChange) -> Result<(), MetaError> {
        self.change(Command::ChangeKubernetesObjects(change)).await.map(drop)
    }
}
