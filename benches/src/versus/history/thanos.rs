//! Runs Thanos on blocks of the same samples, in the same object store. Its compactor downsamples them, and
//! its store gateway and querier read them.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::Plan;
use crate::versus::process::{Kind, Server, free_address};

/// Uploads the blocks and has them downsampled.
pub(super) fn fill(plan: &Plan) -> Result<()> {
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
    let work = path("--data-dir", &folder.join("thanos-compact"));
    run(&["compact", &store, &work, "--consistency-delay=0s", "--http-address=127.0.0.1:0"])
}

fn run(arguments: &[&str]) -> Result<()> {
    let output = Command::new(Kind::Thanos.program().context("it is installed")?).args(arguments).output()?;
    ensure!(output.status.success(), "thanos {}: {}", arguments[0], String::from_utf8_lossy(&output.stderr));
    Ok(())
}

pub(super) async fn start(plan: &Plan) -> Result<Server> {
    let address = free_address()?;
    let flags = [&format!("--grpc-address={address}"), "--consistency-delay=0s"];
    let store = Server::start(Kind::ThanosStore, &plan.folder, &store_config(plan)?, &flags).await?;
    let flags = [&format!("--endpoint={address}"), "--grpc-address=127.0.0.1:0", "--query.timeout=1h"];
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
