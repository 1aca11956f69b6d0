//! `pharos import FOLDER`: imports Prometheus, Thanos or Mimir blocks into a running cluster.
//!
//! The command reads the blocks and sends their chunks in parts, and the cluster records the progress of each block.
//! The import can therefore be interrupted at any time, and it resumes when it is run again.

mod parts;
mod progress;
mod source;
mod transfer;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use pharos_model::causes::with_causes;
use pharos_model::{TenantId, TimestampMs};
use pharos_tsdb_block::Block;
use serde_json::{Value, json};

use super::client::{Client, ClientError, connection_args};
use super::output::{self, Output};
use super::table::time;
use super::{eprint_line, print_line};
use progress::Progress;
use source::BlockSource;
use transfer::{BlockOutcome, Transfer, TransferError};

/// Timeout of one request. It is longer than the node's own timeout.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(360);

pub(crate) fn command() -> Command {
    Command::new("import")
        .about("Import Prometheus, Thanos or Mimir blocks into a running cluster")
        .arg(Arg::new("folder").value_name("FOLDER").required(true).value_parser(value_parser!(PathBuf)).help(
            "A block or a directory of blocks: a Prometheus data directory, or the s3://, gs:// or az:// URL of a Thanos bucket or of a Mimir tenant's directory.",
        ))
        .arg(
            Arg::new("download-dir")
                .long("download-dir")
                .value_name("DIR")
                .default_value(".")
                .value_parser(value_parser!(PathBuf))
                .help("Directory to which blocks from a bucket are downloaded, one at a time."),
        )
        .arg(Arg::new("tenant").long("tenant").value_name("ID").help("Tenant to import the samples into."))
        .arg(
            Arg::new("dry-run")
                .long("dry-run")
                .action(ArgAction::SetTrue)
                .help("List the blocks with their time ranges, series and samples, without contacting a server."),
        )
        .args(connection_args())
        .arg(output::arg())
        .after_help(
            "The cluster keeps serving queries during the import. If the import is interrupted or fails, run it again. It resumes where it stopped and does not duplicate samples.\n\n\
             Exit codes: 0 success; 1 some data was not imported; 2 invalid usage.\n\n\
             Examples:\n  \
             pharos import /var/lib/prometheus --dry-run\n  \
             pharos import /var/lib/prometheus --url=http://node-1:9090\n  \
             pharos import s3://thanos --url=http://node-1:9090",
        )
}

pub(crate) fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let folder = matches.get_one::<PathBuf>("folder").expect("clap requires the folder");
    let download_dir = matches.get_one::<PathBuf>("download-dir").expect("it has a default");
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let (source, found) = runtime.block_on(BlockSource::open(folder, download_dir))?;
    if found.is_empty() {
        anyhow::bail!(
            "{} has no blocks: pass the directory that contains block directories such as 01HV8Z2J4T0000000000000000, each with a meta.json. \
             The newest hours of a Prometheus are only in its WAL: to import them, take a snapshot (docs/manual/migration.md#import-history)",
            folder.display()
        );
    }
    let failed = found.iter().filter_map(|block| block.as_ref().err()).inspect(|error| eprint_line(error)).count();
    let mut blocks: Vec<_> = found.into_iter().flatten().collect();
    blocks.sort_by_key(|block| (block.meta.min_time, block.meta.max_time));
    let output = Output::of(matches);
    if matches.get_flag("dry-run") {
        if output.is_json() {
            print_line(format_args!("{:#}", json!({"blocks": Vec::from_iter(blocks.iter().map(as_json))})))?;
        } else {
            list(&blocks)?;
        }
        return Ok(ExitCode::from(u8::from(failed > 0)));
    }
    let tenant = matches.get_one::<String>("tenant").cloned();
    let id = tenant.as_deref().map_or(Ok(TenantId::anonymous()), TenantId::new).context("--tenant")?;
    let client = Client::new(matches)?.with_tenant(tenant)?.with_timeout(REQUEST_TIMEOUT);
    let newest_ms = blocks.iter().map(|block| block.meta.max_time - 1).max().unwrap_or(TimestampMs::MIN);
    runtime.block_on(import(&blocks, Transfer::new(source, client, id, newest_ms), failed, output))
}

async fn import(blocks: &[Block], transfer: Transfer, mut failed: usize, output: Output) -> anyhow::Result<ExitCode> {
    let progress = Progress::new(blocks.iter().map(|block| block.bytes).sum());
    let mut results = Vec::new();
    for (i, block) in blocks.iter().enumerate() {
        let (is_complete, message) = match transfer.block(block, &progress).await {
            Ok(BlockOutcome::Imported { samples, refused: None }) => (true, format!("{samples} samples")),
            Ok(BlockOutcome::Imported { samples, refused: Some(reason) }) => {
                (false, format!("{samples} samples; {reason}"))
            }
            Ok(BlockOutcome::ThereAlready) => (true, "imported already".to_owned()),
            Ok(BlockOutcome::Refused(reason)) => (false, format!("not imported: {reason}")),
            // Continue, because the other blocks may be intact.
            Err(TransferError::Block(error)) => {
                (false, format!("not imported: it is damaged: {}", with_causes(&error)))
            }
            Err(TransferError::Server(ClientError::Refused { status, text, .. })) if status.is_client_error() => {
                (false, format!("not imported, or not as a whole: {text}"))
            }
            Err(error @ (TransferError::Server(_) | TransferError::Download(_))) => {
                return Err(anyhow::Error::from(error).context(format!(
                    "block {} is not complete; run the same command again to resume the import",
                    block.meta.ulid
                )));
            }
        };
        failed += usize::from(!is_complete);
        output.note(format_args!("{}/{} {}: {message}", i + 1, blocks.len(), block.meta.ulid))?;
        results.push(json!({"ulid": block.meta.ulid, "success": is_complete, "message": message}));
        progress.end_block(block.bytes);
    }
    output.result(&json!({"blocks": results, "samples": progress.samples(), "failed": failed}), progress.summary())?;
    if failed > 0 {
        eprint_line(format_args!("{failed} of the blocks were not imported, or only in part"));
    }
    Ok(ExitCode::from(u8::from(failed > 0)))
}

fn megabytes(bytes: u64) -> String {
    format!("{:.1} MB", bytes as f64 / 1e6)
}

fn as_json(Block { meta, bytes, .. }: &Block) -> Value {
    json!({
        "ulid": meta.ulid,
        "min_time_ms": meta.min_time,
        "max_time_ms": meta.max_time,
        "series": meta.stats.num_series,
        "samples": meta.stats.num_samples,
        "bytes": bytes,
        "downsampled": meta.resolution_ms() != 0,
    })
}

fn list(blocks: &[Block]) -> std::io::Result<()> {
    let (mut series, mut samples, mut bytes) = (0, 0, 0);
    print_line(format_args!(
        "{:26}  {:20}  {:20}  {:>9}  {:>13}  {:>8}",
        "block", "from", "to", "series", "samples", "size"
    ))?;
    for Block { meta, bytes: size, .. } in blocks {
        let annotation = match meta.resolution_ms() {
            0 => String::new(),
            _ => "  downsampled: is left out".to_owned(),
        };
        let (from, to, stats) = (time(meta.min_time), time(meta.max_time), meta.stats);
        let (count, size_text) = (stats.num_samples, megabytes(*size));
        print_line(format_args!(
            "{}  {from}  {to}  {:>9}  {count:>13}  {size_text:>8}{annotation}",
            meta.ulid, stats.num_series
        ))?;
        (series, samples, bytes) = (series.max(stats.num_series), samples + count, bytes + size);
    }
    print_line(format_args!(
        "{} blocks, {samples} samples, {}; at most {series} series in one",
        blocks.len(),
        megabytes(bytes)
    ))
}
