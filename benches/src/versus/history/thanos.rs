//! Runs Thanos on blocks of the same samples, in the same object store. Its compactor downsamples them, and
//! its store gateway and querier read them.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{HOUR_MS, Plan};
use crate::versus::process::{Kind, Server, ended_children_cpu_seconds, free_address};
use crate::versus::report::Figure;

/// Uploads the blocks, which have this many samples, and has them downsampled. Returns what that costs.
pub(super) fn fill(plan: &Plan, samples: f64) -> Result<Vec<Figure>> {
    let store = format!("--objstore.config={}", store_config(plan)?);
    let folder = &plan.folder;
    let path = |flag: &str, path: &Path| format!("{flag}={}", path.display());
    let blocks = path("--path", &folder.join("blocks"));
    run(&[
        "tools",
        "bucket",
        "upload-blocks",
        &store,
        &blocks,
        "--shipper.upload-compacted",
        r#"--label=source="versus""#,
    ])?;
    std::fs::remove_dir_all(folder.join("blocks"))?;

    let work = path("--data-dir", &folder.join("thanos-compact"));
    let before_seconds = ended_children_cpu_seconds()?;
    run(&["compact", &store, &work, "--consistency-delay=0s", "--http-address=127.0.0.1:0"])?;
    let compaction_seconds = ended_children_cpu_seconds()? - before_seconds;

    let listed = run(&["tools", "bucket", "ls", &store, "--output=json", "--exclude-delete"])?;
    let metas = serde_json::Deserializer::from_slice(&listed).into_iter().collect::<Result<Vec<Value>, _>>()?;
    let figure = |name: &str, unit, total: f64| Figure {
        values: [(Kind::Thanos, total / samples)].into(),
        ..Figure::new(name, unit)
    };
    Ok(vec![
        figure("a sample, index included", "bytes", bytes_at(&metas, 0)),
        figure("downsampled to 5 minutes, a raw sample", "bytes", bytes_at(&metas, HOUR_MS / 12)),
        figure("downsampled to 1 hour, a raw sample", "bytes", bytes_at(&metas, HOUR_MS)),
        figure("compaction, a sample", "CPU-us", compaction_seconds * 1e6),
    ])
}

/// Returns the size of all blocks of a resolution.
fn bytes_at(metas: &[Value], resolution_ms: i64) -> f64 {
    let blocks = metas.iter().map(|meta| &meta["thanos"]).filter(|it| it["downsample"]["resolution"] == resolution_ms);
    let files = blocks.filter_map(|block| block["files"].as_array()).flatten();
    files.filter_map(|file| file["size_bytes"].as_f64()).sum()
}

/// Returns the standard output of a command of Thanos.
fn run(arguments: &[&str]) -> Result<Vec<u8>> {
    let output = Command::new(Kind::Thanos.program().context("it is installed")?).args(arguments).output()?;
    ensure!(output.status.success(), "thanos {}: {}", arguments[0], String::from_utf8_lossy(&output.stderr));
    Ok(output.stdout)
}

pub(super) async fn start(plan: &Plan) -> Result<Server> {
    let address = free_address()?;
    let flags = [&format!("--grpc-address={address}"), "--consistency-delay=0s"];
    let store = Server::start(Kind::ThanosStore, &plan.folder, &store_config(plan)?, &flags).await?;
    let endpoint = format!("--endpoint={address}");
    let mut flags = vec![endpoint.as_str(), "--grpc-address=127.0.0.1:0", "--query.timeout=1h"];
    flags.extend((!plan.scenario.has_pods()).then_some("--query.auto-downsampling"));
    let mut querier = Server::start(Kind::Thanos, &plan.folder, "", &flags).await?;
    querier.backends = vec![store];
    Ok(querier)
}

/// Returns the Thanos object store configuration, for a location next to the objects of Pharos. The keys and the
/// endpoint come only from the environment variables.
fn store_config(plan: &Plan) -> Result<String> {
    let Some(url) = &plan.object_store else {
        let directory = plan.folder.join("thanos-objects");
        return Ok(json!({"type": "FILESYSTEM", "config": {"directory": directory}}).to_string());
    };
    let (bucket, prefix) =
        url.strip_prefix("s3://").and_then(|it| it.split_once('/')).context("no s3://BUCKET/PREFIX")?;
    let variable = |name: &str| std::env::var(name).with_context(|| format!("Thanos needs {name}"));
    let endpoint = variable("AWS_ENDPOINT_URL")?;
    let (scheme, host) = endpoint.split_once("://").context("AWS_ENDPOINT_URL is no URL")?;
    let config = json!({
        "bucket": bucket,
        "endpoint": host,
        "insecure": scheme == "http",
        "region": variable("AWS_REGION")?,
        "access_key": variable("AWS_ACCESS_KEY_ID")?,
        "secret_key": variable("AWS_SECRET_ACCESS_KEY")?,
    });
    Ok(json!({"type": "S3", "config": config, "prefix": format!("{prefix}-thanos")}).to_string())
}
