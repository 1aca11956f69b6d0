//! The environment of the nodes: their processes, disks and network, and the faults that this machine can inject into
//! them.

pub mod abilities;
pub mod bucket;
pub mod certificates;
mod cluster;
pub mod command;
pub mod coverage;
pub mod damage;
pub mod disk;
pub mod isolation;
pub mod net;
pub mod node;
mod operator;
pub mod standalone;
pub mod status_command;
mod throttle;

use std::collections::{BTreeSet, VecDeque};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use tokio::sync::watch;

use crate::client::Client;
use crate::history::ShutdownReport;
use bucket::{Bucket, StoreAccess, StoreKind};
use certificates::Validity;
use coverage::Coverage;
use damage::{Files, damage};
use disk::{Disk, DiskKind};
use net::{Net, NetKind};
use node::{Clustered, Node, NodeOptions};

/// The number of nodes, and their network, disks and options.
#[derive(Clone, Debug)]
pub struct EnvironmentOptions {
    pub nodes: usize,
    pub net: NetKind,
    pub disk: DiskKind,
    pub store: StoreKind,
    pub node: NodeOptions,
}

/// The alerting rules and the notification configuration of the nodes.
#[derive(Clone, Debug)]
pub struct Alerting {
    /// The content of `alertmanager.yml`.
    pub alertmanager: String,
    /// The path of a rule file that `prometheus.yml` names and all nodes share. `rules` is its content.
    pub rule_file: PathBuf,
    pub rules: String,
}

/// All nodes of a run.
#[derive(Debug)]
pub struct Environment {
    home: PathBuf,
    options: EnvironmentOptions,
    net: Net,
    /// The disk of the shared object store, if there are several nodes and it is a directory.
    pub objects: Option<Disk>,
    /// The shared object store, if there are several nodes and it is a bucket.
    pub bucket: Option<Bucket>,
    /// The current nodes, whether running or not.
    pub nodes: Vec<Node>,
    /// The number of nodes that were ever created.
    made: usize,
    /// The process logs of nodes that have left.
    departed: Vec<PathBuf>,
    pub client: Client,
    endpoints: watch::Sender<Vec<Endpoint>>,
    pub coverage: Coverage,
    /// The shutdown reports of nodes that were terminated gracefully.
    farewells: Vec<(String, ShutdownReport)>,
    /// The process logs of nodes whose files were damaged, and which may therefore report corruption.
    damaged: BTreeSet<PathBuf>,
    /// The alerting configurations. The first is in effect, and each reload rotates to the next.
    alerting: VecDeque<Alerting>,
}

/// The API address and the process log of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    pub node: String,
    pub api: String,
    pub log: PathBuf,
}

impl Environment {
    /// Creates the network, and the disks below `home`. It does not start any node.
    pub async fn create(home: &Path, options: EnvironmentOptions, client: Client) -> Result<Self> {
        let net = Net::create(options.net).await.context("the network of the nodes")?;
        // The path must be absolute, because nodes get paths below it as flags and have their own working directories.
        let home = fs::canonicalize(home)?;
        let endpoints = watch::Sender::default();
        let coverage = Coverage::default();
        let mut environment = Self {
            home,
            options,
            net,
            objects: None,
            bucket: None,
            nodes: Vec::new(),
            made: 0,
            departed: Vec::new(),
            client,
            endpoints,
            coverage,
            farewells: Vec::new(),
            damaged: BTreeSet::new(),
            alerting: VecDeque::new(),
        };
        environment.furnish().await?;
        environment.publish();
        Ok(environment)
    }

    async fn furnish(&mut self) -> Result<()> {
        let mut addresses = Vec::new();
        for number in 0..self.options.nodes {
            addresses.push(self.net.add_node(number).await?);
        }
        self.made = addresses.len();
        let initial = addresses.iter().map(|address| address.peer.to_string()).collect::<Vec<_>>().join(",");
        let clustered = if self.is_cluster() {
            self.create_store().await.context("the object store")?;
            Some(Clustered { entry: format!("--cluster.initial-nodes={initial}"), store: self.store_access() })
        } else {
            None
        };
        for (number, address) in addresses.into_iter().enumerate() {
            let mut node = Node::create(number, &self.home, address, self.options.disk, clustered.clone()).await?;
            node.is_old = self.options.node.released.is_some();
            self.nodes.push(node);
        }
        Ok(())
    }

    async fn create_store(&mut self) -> Result<()> {
        let home = self.home.join("objects");
        match self.options.store {
            StoreKind::Directory => self.objects = Some(Disk::create(&home, self.options.disk).await?),
            StoreKind::S3 => {
                ensure!(self.options.net == NetKind::Loopback, "--store=s3 needs --net=loopback");
                self.bucket = Some(Bucket::start(&home).await?);
            }
        }
        Ok(())
    }

    fn store_access(&self) -> StoreAccess {
        let directory = || self.objects.as_ref().map(|disk| StoreAccess::directory(&disk.path));
        self.bucket.as_ref().map(Bucket::access).or_else(directory).expect("several nodes have an object store")
    }

    /// Returns whether the run started with several nodes.
    pub fn is_cluster(&self) -> bool {
        self.options.nodes > 1
    }

    /// Subscribes to the endpoints of all nodes, running or not. They change when a node joins or leaves.
    pub fn endpoints(&self) -> watch::Receiver<Vec<Endpoint>> {
        self.endpoints.subscribe()
    }

    fn publish(&self) {
        let endpoint =
            |node: &Node| Endpoint { node: node.name.clone(), api: node.address.api.to_string(), log: node.log() };
        self.endpoints.send_replace(self.nodes.iter().map(endpoint).collect());
    }

    /// Sets the configuration file for nodes that are started later.
    pub fn configure(&mut self, config: &str) {
        config.clone_into(&mut self.options.node.config);
    }

    pub fn flags(&self) -> &[String] {
        &self.options.node.flags
    }

    /// Sets the flags for nodes that are started later.
    pub fn set_flags(&mut self, flags: Vec<String>) {
        self.options.node.flags = flags;
    }

    /// Enables notifications for nodes that are started later. They use the first configuration, and reloads rotate
    /// through the others.
    pub fn notify_by(&mut self, alerting: impl IntoIterator<Item = Alerting>) -> Result<()> {
        self.alerting = alerting.into_iter().collect();
        self.configure_alerting()
    }

    fn configure_alerting(&mut self) -> Result<()> {
        if let Some(Alerting { alertmanager, rule_file, rules }) = self.alerting.front() {
            fs::write(rule_file, rules)?;
            self.options.node.alertmanager = Some(alertmanager.clone());
        }
        Ok(())
    }

    /// Reloads all nodes with the next configuration. All nodes must be running.
    pub async fn reload(&mut self) -> Result<()> {
        self.alerting.rotate_left(usize::from(!self.alerting.is_empty()));
        self.configure_alerting()?;
        for node in &self.nodes {
            node.reload(&self.options.node, &self.client).await?;
        }
        Ok(())
    }

    /// Returns the address at which nodes reach this process.
    pub fn host(&self) -> std::net::IpAddr {
        self.net.host()
    }

    /// Starts an additional node that joins through the others, and returns its index.
    pub async fn grow(&mut self, zone: usize) -> Result<usize> {
        let number = self.made;
        let address = self.net.add_node(number).await?;
        self.made += 1;
        let clustered = Some(self.joining(None));
        self.nodes.push(Node::create(number, &self.home, address, self.options.disk, clustered).await?);
        let at = self.nodes.len() - 1;
        self.nodes[at].zone = zone;
        self.start(at).await?;
        self.publish();
        Ok(at)
    }

    /// Replaces the disk of a stopped node with an empty one. At its next start, the node joins through the others.
    pub async fn replace(&mut self, at: usize) -> Result<()> {
        self.nodes[at].disk.replace().await?;
        let joining = self.joining(Some(at));
        self.nodes[at].clustered = Some(joining);
        Ok(())
    }

    fn joining(&self, but: Option<usize>) -> Clustered {
        let others = (0..self.nodes.len()).filter(|&other| Some(other) != but);
        let others = others.map(|other| self.nodes[other].address.peer.to_string()).collect::<Vec<_>>().join(",");
        Clustered { entry: format!("--cluster.join={others}"), store: self.store_access() }
    }

    /// Removes a stopped node from the environment.
    async fn forget(&mut self, at: usize) -> Result<()> {
        let mut node = self.nodes.remove(at);
        self.publish();
        node.kill().await;
        self.departed.push(node.log());
        node.disk.unmount().await
    }

    pub async fn start(&mut self, at: usize) -> Result<()> {
        self.nodes[at].start(&self.options.node).await
    }

    /// Issues a new certificate to a node, whether it is running or not.
    pub fn certify(&mut self, at: usize, certificate: Validity) -> Result<()> {
        self.nodes[at].certify(&self.options.node, certificate)
    }

    /// Corrupts files of a stopped node or of the object store, and returns the number of files.
    pub fn damage(&mut self, at: usize, files: Files) -> Result<usize> {
        if files == Files::Manifests {
            return damage(&self.objects.as_ref().context("no object store")?.path, files);
        }
        let node = &self.nodes[at];
        self.damaged.insert(node.log());
        damage(&node.data(), files)
    }

    /// Returns whether files of the node with this process log were damaged.
    pub fn is_damaged(&self, log: &Path) -> bool {
        self.damaged.contains(log)
    }

    /// Shuts a node down gracefully, and records its readiness until it exits.
    pub async fn terminate(&mut self, at: usize) -> Result<()> {
        let node = &mut self.nodes[at];
        let report = node.terminate(&self.client).await?;
        self.farewells.push((node.name.clone(), report));
        Ok(())
    }

    /// Returns the shutdown reports that were recorded since the previous call.
    pub fn take_farewells(&mut self) -> Vec<(String, ShutdownReport)> {
        std::mem::take(&mut self.farewells)
    }

    /// Waits until every node is ready.
    pub async fn wait_ready(&mut self) -> Result<()> {
        for node in &mut self.nodes {
            node.wait_ready(&self.client).await?;
        }
        Ok(())
    }

    /// Updates the coverage from the nodes' metrics. Nodes that do not respond are skipped.
    pub async fn observe(&mut self) {
        for node in &self.nodes {
            if let Some(text) = self.client.metrics(&node.address.api.to_string()).await {
                self.coverage.observe(&node.name, &text);
            }
        }
    }

    /// Returns the process logs of all current and former nodes.
    pub fn logs(&self) -> Vec<PathBuf> {
        self.nodes.iter().map(Node::log).chain(self.departed.iter().cloned()).collect()
    }

    /// Kills all processes and unmounts the disks. Everything else that the run created, except files, disappears with
    /// its namespaces.
    pub async fn tear_down(&mut self) {
        for node in &mut self.nodes {
            node.disk.thaw().await;
            node.kill().await;
            if let Err(error) = node.disk.unmount().await {
                eprintln!("{}: {error:#}", node.name);
            }
        }
        if let Some(objects) = &self.objects
            && let Err(error) = objects.unmount().await
        {
            eprintln!("object store: {error:#}");
        }
    }
}
