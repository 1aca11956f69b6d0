//! Discovers targets from JSON and YAML files.
//!
//! The directories of the patterns are watched. Files are also reread at the refresh interval, for file systems that do
//! not report changes. A file that cannot be read or parsed keeps its previous groups.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use notify::{EventKind, RecommendedWatcher, RecursiveMode, Watcher};
use pharos_config::TargetGroup;
use pharos_config::discovery::{FileSdConfig, groups_from_json};
use pharos_config::load::parse;
use pharos_fs::{ConfigFiles, read_text};
use tokio::sync::Notify;
use tracing::error;

use super::discoverer::{DiscovererError, Poll, RefreshError, RefreshTimer};
use super::{DiscoveryMetrics, DiscoveryOptions};

const FILE_LABEL: &str = "__meta_filepath";

pub(super) struct FileDiscovery {
    config: FileSdConfig,
    fs: Arc<dyn ConfigFiles>,
    metrics: DiscoveryMetrics,
    groups: BTreeMap<PathBuf, Vec<TargetGroup>>,
    /// Whether `groups` has every file that the last refresh found.
    is_complete: bool,
    /// Notified by the watcher thread. Multiple changes are coalesced into one refresh.
    changed: Arc<Notify>,
    /// `None` if the system cannot watch files, which leaves only the periodic refresh.
    watcher: Option<RecommendedWatcher>,
}

impl Poll for FileDiscovery {
    type Config = FileSdConfig;
    const NAME: &'static str = "file";

    fn new(config: FileSdConfig, options: &DiscoveryOptions) -> Result<Self, DiscovererError> {
        let changed = Arc::new(Notify::new());
        let tell = changed.clone();
        let metrics = options.metrics.clone();
        let watcher = notify::recommended_watcher(move |event: notify::Result<notify::Event>| match event {
            Ok(event) if matches!(event.kind, EventKind::Access(_)) => {}
            Ok(_) => tell.notify_one(),
            Err(_) => metrics.file_watcher_errors.inc(),
        });
        let watcher = watcher.inspect_err(|error| error!(%error, "error adding file watcher")).ok();
        if watcher.is_none() {
            options.metrics.file_watcher_errors.inc();
        }

        Ok(Self {
            config,
            fs: options.context.fs.clone(),
            metrics: options.metrics.clone(),
            groups: BTreeMap::new(),
            is_complete: false,
            changed,
            watcher,
        })
    }

    fn is_complete(&self) -> bool {
        self.is_complete
    }

    fn interval(&self) -> Duration {
        self.config.refresh_interval.as_std()
    }

    async fn wait(&mut self, ticks: &mut RefreshTimer) {
        tokio::select! {
            () = self.changed.notified() => {}
            () = ticks.tick() => {}
        }
    }

    /// Rereads all files. This blocks, which is acceptable for small local files.
    async fn refresh(&mut self) -> Result<Vec<TargetGroup>, RefreshError> {
        // Watch before reading, so that a change during the read is not missed.
        self.watch_folders();

        let mut old = std::mem::take(&mut self.groups);
        self.is_complete = true;
        for path in self.files() {
            let groups = self.read(&path).or_else(|problem| {
                self.metrics.file_read_errors.inc();
                error!(path = %path.display(), problem, "error reading file");
                old.remove(&path).ok_or(())
            });
            self.is_complete &= groups.is_ok();
            if let Ok(groups) = groups {
                self.groups.insert(path, groups);
            }
        }

        for path in old.keys().filter(|path| !self.groups.contains_key(*path)) {
            // The series does not exist if the file was never read.
            let _ = self.metrics.file_mtime.remove_label_values(&[&path.to_string_lossy()]);
        }

        Ok(self.groups.values().flatten().cloned().collect())
    }
}

impl FileDiscovery {
    fn files(&self) -> Vec<PathBuf> {
        let matches = self.config.files.iter().map(|pattern| (pattern, self.fs.glob(pattern)));
        matches
            .flat_map(|(pattern, found)| {
                found.unwrap_or_else(|error| {
                    error!(pattern, %error, "error expanding glob");
                    Vec::new()
                })
            })
            .collect()
    }

    fn read(&self, path: &Path) -> Result<Vec<TargetGroup>, String> {
        let mut groups = read_groups(&*self.fs, path)?;
        let name = path.to_string_lossy();
        for (i, group) in groups.iter_mut().enumerate() {
            group.source = format!("{name}:{i}");
            group.pack_labels();
            group.common = group.common.with(FILE_LABEL, &name);
        }
        if let Ok(modified) = self.fs.modified(path) {
            self.metrics.file_mtime.with_label_values(&[&name]).set(modified as f64 / 1000.0);
        }
        Ok(groups)
    }

    /// Watches the directory of each pattern. This is repeated on every refresh, because directories can be created and
    /// deleted.
    fn watch_folders(&mut self) {
        let Some(watcher) = &mut self.watcher else { return };
        for pattern in &self.config.files {
            let folder = Path::new(pattern).parent().filter(|folder| !folder.as_os_str().is_empty());
            if watcher.watch(folder.unwrap_or(Path::new(".")), RecursiveMode::NonRecursive).is_err() {
                self.metrics.file_watcher_errors.inc();
            }
        }
    }
}

/// Reads the target groups of a file. The extension decides whether it is parsed as JSON or YAML.
pub fn read_groups(fs: &dyn ConfigFiles, path: &Path) -> Result<Vec<TargetGroup>, String> {
    let text = read_text(fs, path).map_err(|error| error.to_string())?;
    if path.extension().is_some_and(|ext| ext.eq_ignore_ascii_case("json")) {
        return groups_from_json(&text).map_err(|error| error.to_string());
    }
    parse(&text).map(Option::unwrap_or_default).map_err(|error| error.to_string())
}
