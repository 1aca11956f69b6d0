//! Serves the requests of other nodes about the manifests and replicas of this node.

use std::sync::Arc;

use crate::file_sizes;
use crate::local_partitions::LocalPartitions;
use crate::outage::ProgressRequest;
use crate::peers::manifests::ManifestRequest;
use crate::peers::{Handlers, Raw, rejected};

pub fn serve_peers(handlers: &Handlers, local: &Arc<LocalPartitions>) {
    handlers.serve_call(local, |local, request| async move { file_sizes::respond(&local, request).await });
    handlers.serve_call(local, |local, request: ProgressRequest| async move { Ok(request.respond(&local)) });
    handlers.serve_download(local, |local, request: ManifestRequest| async move {
        let partition = local.partitions().find(|known| known.0 == request.partition);
        let partition = partition.ok_or_else(|| rejected("this node does not know the partition"))?;
        request.respond(local.catalogs.get(partition)).await.map(Raw)
    });
}
