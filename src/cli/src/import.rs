//! `pharos import FOLDER`: imports Prometheus, Thanos or Mimir blocks into a running cluster.
//!
//! The command reads the blocks of one time together ([`slices`]), decides for each series which replica supplies which
//! times ([`choice`]), and accounts for every series ([`account`]). It then sends the chunks of each block in parts, and
//! the cluster records the progress. The import can therefore be interrupted at any time, and resumes when it is run again.

mod account;
mod basis;
mod choice;
mod destination;
mod duplicates;
mod family;
pub(crate) mod in_place;
mod ledger;
mod listing;
mod naming;
mod other_imports;
mod outcome;
mod own_samples;
mod parts;
mod plan;
mod preflight;
mod progress;
mod ranks;
mod reading;
mod recorded;
mod replica_labels;
mod report;
mod retained;
mod session;
mod slices;
mod source;
mod survey;
mod transfer;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use pharos_model::{BlockSpan, TenantId, TimestampMs};

use super::client::{Client, connection_args};
use super::output::{self, Output};
use super::table::time;
use super::{eprint_line, time_flag};
use destination::{Cluster, Destination};
use other_imports::{ANY_BLOCK, OtherImports};
use plan::Plan;
use replica_labels::ReplicaLabel;
use session::Session;
use source::BlockSource;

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
                .help("Directory to which blocks from a bucket are downloaded. It needs room for the blocks of all replicas of one time."),
        )
        .arg(Arg::new("tenant").long("tenant").value_name("ID").help("Tenant to import the samples into."))
        .arg(time_flag::since_arg("Import only the samples from this time on."))
        .arg(time_flag::arg("until", "Import only the samples before this time."))
        .arg(Arg::new("replica-label").long("replica-label").value_name("NAME").value_parser(ReplicaLabel::parse).action(ArgAction::Append).help(
            "Label of blocks or of series in which replicas differ. It is removed, each series is taken from one replica, and the others fill its holes. With NAME=~REGEX, series lose only these values, and keep the others. May be repeated.",
        ))
        .arg(Arg::new("distinct-label").long("distinct-label").value_name("NAME").action(ArgAction::Append).help(
            "External label in which shards or sites with different targets differ. It is kept, and the blocks of all its values are imported. May be repeated.",
        ))
        .arg(
            Arg::new("dry-run")
                .long("dry-run")
                .action(ArgAction::SetTrue)
                .help("List the blocks, their periods and gaps, and the retention that they need, without contacting a server."),
        )
        .args(connection_args())
        .arg(output::arg())
        .after_help(
            "The cluster keeps serving queries during the import. If the import is interrupted or fails, run it again. It resumes where it stopped and does not duplicate samples. Each series is left out for the time in which Pharos has scraped it too. Each period of a Thanos bucket is taken at the finest resolution that the retention keeps.\n\n\
             Exit codes: 0 all selected data is stored; 1 some data was not imported; 2 invalid usage.\n\n\
             Examples:\n  \
             pharos import /var/lib/prometheus --dry-run\n  \
             pharos import /var/lib/prometheus --url=http://node-1:9090\n  \
             pharos import s3://thanos --replica-label=replica --url=http://node-1:9090",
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

    let replica_labels: Vec<ReplicaLabel> = matches.get_many("replica-label").into_iter().flatten().cloned().collect();
    let since_ms = matches.get_one("since").copied().unwrap_or(TimestampMs::MIN);
    let until_ms = matches.get_one::<String>("until").and_then(|text| time_flag::absolute_ms(text));
    let selected = BlockSpan { start_ms: since_ms, end_ms: until_ms.unwrap_or(TimestampMs::MAX) };
    let plan = Plan::new(found.into_iter().flatten().collect(), &replica_labels, selected);
    ensure!(failed > 0 || !plan.blocks.is_empty(), "no block has samples between --since and --until");
    ensure!(
        failed > 0 || replica_labels.is_empty() || runtime.block_on(preflight::has_replica_label(&plan, &source)),
        "--replica-label: no block has the external label {}, and no series has it: --dry-run without this flag lists the labels of the blocks",
        Vec::from_iter(replica_labels.iter().map(|label| label.name.as_str())).join(" or ")
    );

    let distinct: Vec<String> = matches.get_many("distinct-label").into_iter().flatten().cloned().collect();
    let unclear = Vec::from_iter(plan.possible_replica_labels(&distinct));
    if !unclear.is_empty() {
        let reason = preflight::describe_unclear_labels(&unclear);
        // A dry run goes on, because its list shows the labels.
        ensure!(matches.get_flag("dry-run"), "nothing was sent, because {reason}");
        eprint_line(format_args!("warning: the import would be refused, because {reason}"));
    }

    let newest_ms = plan.blocks.iter().map(|planned| planned.selected.end_ms - 1).max().unwrap_or(TimestampMs::MIN);
    let ends_in_wal = folder.join("chunks_head").is_dir() && !plan.blocks.is_empty() && newest_ms + 1 < selected.end_ms;
    if ends_in_wal {
        eprint_line(format_args!(
            "note: the blocks end at {}. Newer samples are only in the WAL of Prometheus: import again later, or import a snapshot",
            time(newest_ms)
        ));
    }

    let output = Output::of(matches);
    if matches.get_flag("dry-run") {
        listing::print(&plan, output)?;
        return Ok(ExitCode::from(u8::from(failed > 0)));
    }

    let header = matches.get_one::<String>("tenant").cloned();
    let tenant = header.as_deref().map_or(Ok(TenantId::anonymous()), TenantId::new).context("--tenant")?;
    let client = Client::new(matches)?.with_tenant(header)?.with_timeout(REQUEST_TIMEOUT);
    let may_compare = runtime.block_on(destination::may_compare(&client));
    let destination = Destination { cluster: Cluster::Remote(Box::new(client)), tenant, newest_ms, may_compare };

    runtime.block_on(preflight::warn_of_retention(&plan, &destination))?;
    ensure!(
        may_compare || until_ms.is_some(),
        "these credentials may not query the whole tenant, or the server is older than this command, so the samples that \
         Pharos has scraped or received itself could count twice. \
         Nothing was sent. Add the role read, or pass the time at which Pharos began to get these series as --until"
    );
    runtime.block_on(preflight::refuse_other_labels(&plan, &source, &destination))?;

    let others = OtherImports::new(&plan, &runtime.block_on(destination.state(ANY_BLOCK, 0))?);
    let code = runtime.block_on(Session::new(&plan, source, destination, others).run(failed, output))?;
    ensure!(
        !ends_in_wal || until_ms.is_none(),
        "the samples from {} up to --until are not in a block yet",
        time(newest_ms)
    );
    Ok(code)
}
