//! Finds out whether this node could start again, for `pharos cluster can-stop`.
//!
//! A running node keeps its old settings when its files or its credentials go bad, but a starting one exits. This repeats
//! the steps of a start that can fail for such reasons, and applies nothing.

use std::sync::Arc;

use pharos_http_client::check_clients;
use pharos_maintenance::state_backup::check_key_file;
use pharos_model::causes::with_causes;
use pharos_watch::Latest;
use tracing::warn;

use crate::peers::membership::gossip_secrets;
use crate::write::scraping::client_context;
use crate::{App, ConfigFiles, StartError, config};

impl App {
    /// Returns the error with which this node would exit if it were started now, as far as it can tell.
    pub async fn start_error(self: Arc<Self>) -> Option<String> {
        if let Some(error) = Box::pin(self.node.store_monitor.start_error()).await {
            return Some(format!("cannot use the object store: {error}"));
        }
        let checked =
            tokio::task::spawn_blocking(move || self.check_files().err().map(|error| first_line(&error))).await;
        checked.unwrap_or_else(|panicked| Some(panicked.to_string()))
    }

    fn check_files(&self) -> Result<(), StartError> {
        let files = ConfigFiles::read(&self.flags)?;
        let documents = self.node.meta().documents().latest();
        let loaded = config::of_document(&self.flags, &documents, &self.clock).unwrap_or(files.loaded);
        let clients = check_clients(&loaded, &client_context(self.clock.clone()));
        clients.map_err(|error| StartError::Scrape(error.to_string()))?;
        self.remote_write.check(&loaded.config)?;
        self.remote_read_clients.stores.open(&loaded.config)?;
        self.query_logs.open(&loaded.config.global.query_log_file).map_err(StartError::QueryLog)?;
        self.alertmanager.check_first(&documents)?;

        self.flags.node.cluster.as_ref().map(gossip_secrets).transpose()?;
        Ok(check_key_file(&self.flags.node)?)
    }
}

/// Logs an error and returns its first line. The others quote the file, in which a secret under a misspelled key is not masked.
fn first_line(error: &StartError) -> String {
    let text = with_causes(error);
    warn!(error = text, "this node could not start again");
    text.lines().next().unwrap_or_default().to_owned()
}
