//! The error with which `pharos server` exits.

use std::io;
use std::path::PathBuf;

use pharos_config::ConfigError;
use pharos_query::QueryError;
use pharos_remote_read::StoreError;
use pharos_remote_write::DestinationError;

use crate::alerting::alertmanager::AlertmanagerConfigError;
use crate::alerting::rules::RuleFileError;
use crate::alerting::tenants::TenantsError;
use crate::protections::MissingProtection;

/// The reason why a node failed to start, or had to stop.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("Error loading config (--config.file={}): {source}", path.display())]
    Config { path: PathBuf, source: ConfigError },
    #[error("--auth.operator-token-file={}: {reason}", path.display())]
    OperatorToken { path: PathBuf, reason: String },
    #[error(transparent)]
    Protection(#[from] MissingProtection),
    #[error("Error loading rules: {0}")]
    Rules(#[from] RuleFileError),
    #[error(transparent)]
    Node(#[from] pharos_maintenance::open_error::OpenError),
    #[error("query engine: {0}")]
    Engine(QueryError),
    #[error("cannot open the query log (global.query_log_file)")]
    QueryLog(#[source] io::Error),
    #[error("cannot start the threads for queries")]
    Threads(#[source] io::Error),
    #[error(transparent)]
    Tenants(#[from] TenantsError),
    #[error("cannot register metrics")]
    Metrics(#[from] prometheus::Error),
    #[error("scraping: {0}")]
    Scrape(String),
    #[error("--kubernetes.read-objects: {0}")]
    Kubernetes(String),
    #[error("alertmanagers: {0}")]
    Alertmanagers(String),
    #[error(transparent)]
    RemoteRead(#[from] StoreError),
    #[error(transparent)]
    RemoteWrite(#[from] DestinationError),
    #[error("error loading configuration of the Alertmanager")]
    Alertmanager(#[from] AlertmanagerConfigError),
    #[error("cannot open the notification log")]
    NotificationLog(#[source] io::Error),
    #[error(
        "this node was removed from the cluster. To use the machine again, start it with a new, empty --storage.path, and it joins as a new node"
    )]
    Removed,
    /// The process must restart. These are the addresses of the other cluster's members.
    #[error("this node is moving to the cluster of {}", .0.join(", "))]
    Moving(Vec<String>),
    #[error("cannot read or write cluster-move.json in the storage path, or move the folders beside it")]
    Move(#[source] io::Error),
    #[error("shutting down because this node can no longer store data: {0}. Check the disk, then restart the node")]
    Log(String),
}
