//! Tests that the alerts shipped for monitoring Pharos detect real failures.
//!
//! A failure scenario is called a trouble. A run starts new nodes, causes one trouble from the `table` and repairs it,
//! while the `observer` evaluates the alerts. No alert may be active before the trouble, its alerts must fire while it
//! lasts, and all must resolve afterwards. What clients observe is not checked here, but in [`crate::run`].

mod table;

mod cause;
mod load;
mod observer;
mod service;

pub use table::{TROUBLES, Trouble};

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::Args;

use crate::client::Client;
use crate::env::abilities::{Abilities, Setting, impossible};
use crate::env::certificates::Authority;
use crate::env::disk::DiskKind;
use crate::env::net::NetKind;
use crate::env::node::NodeOptions;
use crate::env::{Environment, EnvironmentOptions, isolation};
use crate::run::ended_by_signal;
use cause::Scene;
use observer::{Observer, Wanted};
use service::Service;

const NET: NetKind = NetKind::Namespaces;
const DISK: DiskKind = DiskKind::Image;
/// Longer than the write timeout of the nodes, so that the nodes time out before the client does.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(60);
/// Node flags that make the cluster settle in seconds, and shorten intervals from minutes to seconds.
const FLAGS: [&str; 4] = [
    "--cluster.partitions=6",
    "--storage.checkpoint-interval=500ms",
    "--storage.seal-interval=5m",
    "--rules.alert.resend-delay=1s",
];

/// Flags of `jepsen trouble`.
#[derive(Clone, Debug, Args)]
pub struct TroubleOptions {
    /// The name of a trouble, as listed by `jepsen troubles`.
    pub name: String,
    /// The binary under test.
    #[arg(long, default_value = "target/release/pharos")]
    pub pharos: PathBuf,
    /// The alerts under test.
    #[arg(long, default_value = "deploy/pharos-alerts.yml")]
    pub alerts: PathBuf,
    /// Directory for the nodes and their observer. It must not exist yet.
    #[arg(long, default_value = "target/jepsen-trouble")]
    pub out: PathBuf,
}

/// Runs one trouble, and returns true if the alerts fired and resolved as expected.
pub async fn run(options: &TroubleOptions) -> Result<bool> {
    let trouble = TROUBLES.iter().find(|trouble| trouble.name == options.name);
    let trouble = trouble.with_context(|| format!("there is no trouble `{}`", options.name))?;
    let setting = Setting { nodes: trouble.nodes, net: NET, disk: DISK, ..Setting::PLAIN };
    let abilities = Abilities::find(setting);
    if let Some(reason) = impossible(NET, DISK).or(abilities.missing(trouble.cause.needs())) {
        bail!("{reason}");
    }
    isolation::furnish().await?;
    fs::create_dir(&options.out).with_context(|| options.out.display().to_string())?;
    let nodes = EnvironmentOptions {
        nodes: trouble.nodes,
        net: NET,
        disk: DISK,
        store: setting.store,
        node: node_options(options, trouble)?,
    };
    let mut environment = Environment::create(&options.out, nodes, Client::new(CLIENT_TIMEOUT)).await?;
    let result = tokio::select! {
        result = phases(options, trouble, &mut environment) => result,
        signal = ended_by_signal() => Err(signal),
    };
    environment.tear_down().await;
    result
}

fn node_options(options: &TroubleOptions, trouble: &Trouble) -> Result<NodeOptions> {
    Ok(NodeOptions {
        program: options.pharos.clone(),
        released: None,
        config: String::new(),
        alertmanager: None,
        flags: flags(trouble.flags),
        shift_clocks: trouble.cause.shifts_clocks(),
        authority: Some(Arc::new(Authority::new()?)),
    })
}

fn flags(more: &[&str]) -> Vec<String> {
    FLAGS.iter().chain(more).map(|&flag| flag.to_owned()).collect()
}

async fn phases(options: &TroubleOptions, trouble: &Trouble, environment: &mut Environment) -> Result<bool> {
    let service = Service::start(environment.host()).await?;
    let mut scene = Scene::new(environment, service);
    scene.start_nodes(trouble.config).await?;
    let client = scene.environment.client.clone();
    let nodes = scene.environment.endpoints().borrow().clone();
    let _work = trouble.work.start(&client, &nodes);
    scene.prepare(&trouble.cause, trouble.work).await?;
    let observer = Observer::start(options, &nodes, trouble.minute_seconds).await?;
    if !observer.sees("before", Wanted::Calm).await? {
        return Ok(false);
    }

    scene.cause(&trouble.cause).await.context("causing the trouble")?;
    let load = trouble.load.map(|load| load.start(&client, &nodes));
    tokio::time::sleep(trouble.unnoticed).await;
    if !observer.sees("in trouble", Wanted::Firing(trouble.alerts)).await? {
        return Ok(false);
    }

    drop(load);
    scene.repair(&trouble.cause).await.context("repairing the trouble")?;
    observer.sees("after", Wanted::Calm).await
}
