//! An S3 bucket on loopback, served by SeaweedFS behind a proxy that can simulate an outage.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use pharos_test_server::faulty_proxy::FaultyProxy;
use pharos_test_server::seaweed::{Seaweed, environment};

/// The kind of object store that the nodes of a cluster share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum StoreKind {
    Directory,
    /// A bucket of SeaweedFS. Needs `weed` and `--net=loopback`.
    S3,
}

/// What a process needs in order to use the object store.
#[derive(Clone, Debug)]
pub struct StoreAccess {
    pub url: String,
    pub variables: Vec<(&'static str, String)>,
}

impl StoreAccess {
    pub(super) fn directory(path: &Path) -> Self {
        Self { url: format!("file://{}", path.display()), variables: Vec::new() }
    }
}

/// A running S3 service. It stops when this value is dropped.
#[derive(Debug)]
pub struct Bucket {
    proxy: FaultyProxy,
    _service: Seaweed,
}

impl Bucket {
    /// Starts the service with its data in `home`.
    pub(super) async fn start(home: &Path) -> Result<Self> {
        fs::create_dir_all(home)?;
        let home = home.to_owned();
        let start = move || {
            let service = Seaweed::start(&home).context("weed is not installed (make peers)")?;
            let proxy = FaultyProxy::start(service.address);
            proxy.heal();
            Ok(Self { proxy, _service: service })
        };
        tokio::task::spawn_blocking(start).await?
    }

    pub(super) fn access(&self) -> StoreAccess {
        StoreAccess { url: "s3://test/jepsen".to_owned(), variables: environment(self.proxy.address).into() }
    }

    /// Begins or ends an outage, during which every request fails.
    pub fn set_down(&self, is_down: bool) {
        self.proxy.set_down(is_down);
    }
}
