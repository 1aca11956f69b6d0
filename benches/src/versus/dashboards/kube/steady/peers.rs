//! Starts the deployments of other systems that survive the loss of a machine, as three nodes of Pharos do.
//!
//! Each has two scrapers and two rule evaluators. None has an Alertmanager.

use std::path::Path;

use anyhow::Result;
use clap::ValueEnum;
use serde_json::{Value, json};

use crate::versus::process::{Kind, Server, free_address};

const REPLICAS: usize = 3;
const PAIR: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Peer {
    /// A single server, which a single node of Pharos replaces.
    Prometheus,
    PrometheusPair,
    VictoriaMetricsCluster,
    /// A Prometheus pair scrapes, evaluates the rules and writes to the receivers, as kube-prometheus would.
    ThanosReceive,
}

/// The processes of a system.
#[derive(Debug, Default)]
pub(super) struct System {
    /// These serve the dashboards.
    pub queried: Vec<Server>,
    pub others: Vec<Server>,
}

impl Peer {
    pub(super) fn is_installed(self) -> bool {
        let programs: &[_] = match self {
            Self::Prometheus | Self::PrometheusPair => &["prometheus"],
            Self::VictoriaMetricsCluster => &["vmstorage", "vminsert", "vmselect", "vmagent", "vmalert"],
            Self::ThanosReceive => &["prometheus", "thanos"],
        };
        programs.iter().all(|program| Kind::Part(program).program().is_some())
    }

    /// Starts the system with a `prometheus.yml`.
    pub(super) async fn start(self, root: &Path, config: Value) -> Result<System> {
        let mut system = System::default();
        match self {
            Self::Prometheus | Self::PrometheusPair => {
                for at in 0..if self == Self::Prometheus { 1 } else { PAIR } {
                    system.queried.push(prometheus(root, at, &config).await?);
                }
            }
            Self::VictoriaMetricsCluster => system.start_victoria_metrics(root, &config).await?,
            Self::ThanosReceive => system.start_thanos(root, config).await?,
        }
        Ok(system)
    }
}

impl System {
    pub(super) fn processes(&self) -> impl Iterator<Item = &Server> {
        self.queried.iter().chain(&self.others)
    }

    async fn start_victoria_metrics(&mut self, root: &Path, config: &Value) -> Result<()> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let interval = text(&config["global"]["scrape_interval"]);
        let scraping = json!({"global": {"scrape_interval": interval}, "scrape_configs": config["scrape_configs"]});
        let start = async |at, program, flags: String| {
            part(root, at, program, &scraping, &format!("-httpListenAddr=ADDRESS {flags}")).await
        };
        let deduplication = format!("-dedup.minScrapeInterval={interval}");
        let inserts = addresses()?;
        let selects = addresses()?;
        for (at, (insert, select)) in inserts.iter().zip(&selects).enumerate() {
            let flags = format!("-storageDataPath=DATA -vminsertAddr={insert} -vmselectAddr={select} {deduplication}");
            self.others.push(start(at, "vmstorage", flags).await?);
        }
        let storage =
            |addresses: &[String]| format!("-storageNode={} -replicationFactor={REPLICAS}", addresses.join(","));
        let rules = format!(
            "-rule={} -evaluationInterval={}",
            text(&config["rule_files"][0]),
            text(&config["global"]["evaluation_interval"])
        );
        for at in 0..PAIR {
            let insert = start(at, "vminsert", storage(&inserts)).await?;
            let mut select = start(at, "vmselect", format!("{} {deduplication}", storage(&selects))).await?;
            select.api_prefix = "/select/0/prometheus";
            let write = format!("-remoteWrite.url={}", insert.url("/insert/0/prometheus"));
            let scrape = "-promscrape.config=CONFIG -promscrape.maxScrapeSize=1GB";
            let agent =
                start(at, "vmagent", format!("{write}/api/v1/write -remoteWrite.tmpDataPath=DATA {scrape}")).await?;
            let read = format!("-datasource.url={}", select.url(select.api_prefix));
            let ruler = start(at, "vmalert", format!("{read} {write} {rules} -notifier.blackhole")).await?;
            self.queried.push(select);
            self.others.extend([insert, agent, ruler]);
        }
        Ok(())
    }

    async fn start_thanos(&mut self, root: &Path, mut config: Value) -> Result<()> {
        let stores = addresses()?;
        let writes = addresses()?;
        let ring = json!([{"endpoints": stores}]);
        for (at, (store, write)) in stores.iter().zip(&writes).enumerate() {
            let flags = format!(
                "receive --http-address=ADDRESS --grpc-address={store} --remote-write.address={write} --tsdb.path=DATA \
                 --receive.capnproto-address=127.0.0.1:0 --label=receiver=\"{at}\" --receive.local-endpoint={store} \
                 --receive.hashrings-file=CONFIG --receive.replication-factor={REPLICAS}"
            );
            self.others.push(part(root, at, "thanos", &ring, &flags).await?);
        }
        let flags = format!(
            "query --http-address=ADDRESS --grpc-address=127.0.0.1:0 --query.replica-label=receiver \
             --query.replica-label=replica --endpoint={}",
            stores.join(" --endpoint=")
        );
        for (at, write) in writes.iter().enumerate().take(PAIR) {
            self.queried.push(part(root, REPLICAS + at, "thanos", &Value::Null, &flags).await?);
            config["global"]["external_labels"] = json!({"replica": at.to_string()});
            config["remote_write"] = json!([{"url": format!("http://{write}/api/v1/receive")}]);
            self.others.push(prometheus(root, at, &config).await?);
        }
        Ok(())
    }
}

fn addresses() -> Result<Vec<String>> {
    (0..REPLICAS).map(|_| free_address()).collect()
}

pub(super) async fn prometheus(root: &Path, at: usize, config: &Value) -> Result<Server> {
    Server::start(Kind::Prometheus, &root.join(at.to_string()), &config.to_string(), &[]).await
}

async fn part(root: &Path, at: usize, program: &'static str, config: &Value, flags: &str) -> Result<Server> {
    let flags: Vec<_> = flags.split(' ').collect();
    Server::start(Kind::Part(program), &root.join(at.to_string()), &config.to_string(), &flags).await
}
