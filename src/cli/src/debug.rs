//! `pharos debug`: collects what a bug report needs from all nodes into one archive.

mod archive;
mod mask;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use clap::{Arg, ArgMatches, Command, value_parser};
use futures::StreamExt as _;
use pharos_model::redact;
use serde_json::{Value, json};

use self::archive::Archive;
use super::client::{self, Client, connection_args};
use super::eprint_line;
use super::fields::{items, text};
use super::output::{self, Output};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const NODES_AT_ONCE: usize = 16;
/// The routes below `/api/v1` that describe the whole cluster, each with the name of its file.
const OF_CLUSTER: [(&str, &str); 6] = [
    ("status/slow_queries", "slow_queries.json"),
    ("status/active_queries", "active_queries.json"),
    ("status/shipping", "shipping.json"),
    ("status/tenants", "tenants.json"),
    ("status/refusals", "refusals.json"),
    ("config/documents", "documents.json"),
];
/// Those that describe the node that responds.
const OF_NODE: [(&str, &str); 4] = [
    ("status/buildinfo", "buildinfo.json"),
    ("status/runtimeinfo", "runtimeinfo.json"),
    ("status/flags", "flags.json"),
    ("status/warnings", "warnings.json"),
];

/// The path of a file in the archive, and its content or the reason why it is missing.
type Collected = (String, anyhow::Result<Vec<u8>>);

pub(crate) fn command() -> Command {
    let file = Arg::new("file").long("file").value_name("FILE").value_parser(value_parser!(PathBuf));
    let profiles = Arg::new("profiles").long("profiles").value_name("DURATION").value_parser(super::duration);
    Command::new("debug")
        .about("Collect the status, metrics, masked configuration and slow queries of all nodes into one archive")
        .args(connection_args())
        .arg(output::arg())
        .arg(file.help("The archive to create, or - for standard output. Default: pharos-debug-TIME.tar.gz."))
        .arg(profiles.help("Also take a heap profile of each node, and a CPU profile for this long."))
        .after_help(
            "If something cannot be collected, the archive has the rest, and the exit code is 1.\n\n\
             Examples:\n  \
             pharos debug --url=http://localhost:9090 --profiles=30s\n  \
             kubectl exec pharos-0 -- pharos debug --file=- >pharos-debug.tar.gz",
        )
}

pub(crate) fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let now = chrono::Utc::now();
    let name = format!("pharos-debug-{}", now.format("%Y%m%dT%H%M%SZ"));
    let path = matches.get_one::<PathBuf>("file").cloned().unwrap_or_else(|| format!("{name}.tar.gz").into());
    let is_standard_output = path == Path::new("-");
    ensure!(is_standard_output || !path.exists(), "{} exists already", path.display());

    let collected = tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(collect(matches))?;

    let mut archive = Archive::new(name, now.timestamp().unsigned_abs());
    let mut missing = Vec::new();
    for (file, content) in collected {
        match content {
            Ok(content) => archive.add(&file, &content)?,
            Err(error) => missing.push(redact::urls_in(&format!("{file}: {error:#}")).into_owned()),
        }
    }
    if !missing.is_empty() {
        archive.add("missing.txt", (missing.join("\n") + "\n").as_bytes())?;
    }

    missing.iter().for_each(|line| eprint_line(format_args!("error: missing {line}")));
    if is_standard_output {
        archive.write_to(std::io::stdout().lock())?;
    } else {
        archive.create_file(&path).with_context(|| format!("cannot write {}", path.display()))?;
        let shown = path.display().to_string();
        Output::of(matches).result(&json!({"file": shown, "missing": missing}), format_args!("Wrote {shown}."))?;
    }
    Ok(if missing.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn collect(matches: &ArgMatches) -> anyhow::Result<Vec<Collected>> {
    let client = Client::new(matches)?.with_timeout(REQUEST_TIMEOUT);
    let status = client.get("status/cluster").await?;
    let nodes = items(&status["data"]["nodes"]);

    let of_cluster = OF_CLUSTER.map(async |(route, file)| (file.to_owned(), masked_json(&client, route).await));
    let of_node = async |node: &Value| {
        let is_serving = node["id"] == status["data"]["node"];
        let folder = format!("nodes/{}", text(&node["id"]));
        match connect(node, is_serving, nodes.len(), matches).await {
            Ok((client, status)) => collect_node(client, status, &folder, matches.get_one("profiles").copied()).await,
            Err(error) => vec![(folder, Err(error))],
        }
    };
    let of_nodes = futures::stream::iter(nodes).map(of_node).buffered(NODES_AT_ONCE).concat();
    let (of_cluster, of_nodes) = futures::join!(futures::future::join_all(of_cluster), of_nodes);

    let status = ("cluster.json".to_owned(), Ok(pretty(mask::masked(status.clone()))));
    Ok([status].into_iter().chain(of_cluster).chain(of_nodes).collect())
}

/// Returns a client that reaches this very node, and the status of the cluster as the node sees it.
///
/// `--url` may be a load balancer, so a node's own address comes first. Through a forwarded port, only `--url` works.
async fn connect(
    node: &Value,
    is_serving: bool,
    nodes: usize,
    matches: &ArgMatches,
) -> anyhow::Result<(Client, Value)> {
    let attempt = async |url: &str| {
        let client = Client::at(url, matches)?.with_timeout(REQUEST_TIMEOUT);
        let status = client.get("status/cluster").await?;
        ensure!(status["data"]["node"] == node["id"], "another node responds at {url}");
        Ok((client, status))
    };

    let given = client::url(matches);
    if nodes == 1 {
        return attempt(given).await;
    }
    match attempt(&with_address(given, text(&node["http"]))?).await {
        Err(_) if is_serving => attempt(given).await,
        connected => connected,
    }
}

/// Replaces the host and the port of a URL, and keeps its scheme, credentials and route prefix.
fn with_address(url: &str, address: &str) -> anyhow::Result<String> {
    let mut url = reqwest::Url::parse(&client::base(url))?;
    let Some((host, port)) = address.rsplit_once(':') else { bail!("the node has no web address") };
    url.set_host(Some(host))?;
    ensure!(url.set_port(Some(port.parse()?)).is_ok(), "the URL cannot have a port");
    Ok(url.into())
}

async fn collect_node(client: Client, status: Value, folder: &str, profiled: Option<Duration>) -> Vec<Collected> {
    let mut files = vec![("cluster.json", Ok(pretty(mask::masked(status))))];
    for (route, file) in OF_NODE {
        files.push((file, masked_json(&client, route).await));
    }
    files.push(("config.json", masked_config(&client).await));

    let metrics = client.get_plain_bytes("metrics").await;
    let masked = metrics.map(|bytes| redact::urls_in(&String::from_utf8_lossy(&bytes)).into_owned().into_bytes());
    files.push(("metrics.txt", masked.map_err(Into::into)));

    if let Some(duration) = profiled {
        // Loading the debug symbols takes a while.
        let client = client.with_timeout(duration + 2 * REQUEST_TIMEOUT);
        let cpu = format!("debug/pprof/profile?seconds={}", duration.as_secs().max(1));
        for (path, file) in [("debug/pprof/heap", "heap.pb.gz"), (&cpu, "cpu.pb.gz")] {
            files.push((file, client.get_plain_bytes(path).await.map(Vec::from).map_err(Into::into)));
        }
    }

    files.into_iter().map(|(file, content)| (format!("{folder}/{file}"), content)).collect()
}

async fn masked_json(client: &Client, route: &str) -> anyhow::Result<Vec<u8>> {
    Ok(pretty(mask::masked(client.get(route).await?)))
}

async fn masked_config(client: &Client) -> anyhow::Result<Vec<u8>> {
    let response = client.get("status/config").await?;
    // The parser's error would quote the text before it is masked.
    let parsed = pharos_config::yaml::parse::<Value>(text(&response["data"]["yaml"])).ok();
    Ok(pretty(mask::masked(parsed.context("the configuration is not valid YAML")?.unwrap_or_default())))
}

fn pretty(value: Value) -> Vec<u8> {
    format!("{value:#}\n").into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_nodes_are_reached_with_the_scheme_and_the_prefix_of_the_given_url() {
        assert_eq!(with_address("https://u:p@lb/pharos/", "node-1:9090").unwrap(), "https://u:p@node-1:9090/pharos");
        assert_eq!(with_address("localhost:9090", "[::1]:80").unwrap(), "http://[::1]/");
        assert!(with_address("localhost:9090", "").is_err());
    }
}
