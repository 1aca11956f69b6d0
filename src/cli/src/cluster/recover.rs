//! `pharos cluster recover`: makes a working cluster from one stopped node. Unlike the other commands, it works on the
//! node's files and contacts no server.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::Context;
use clap::{Arg, ArgMatches, Command, value_parser};
use pharos_cluster::node::{ReplicaCondition, Survivor};
use pharos_maintenance::recovery::Recovery;
use pharos_model::Clock;
use pharos_model::clock::SystemClock;
use pharos_node::log;
use pharos_replica::host::RealHost;

use super::super::output::Output;
use super::super::server::install_crypto;
use super::confirm;
use super::wait_state::count;

pub(super) fn command() -> Command {
    Command::new("recover")
        .about("Make a working cluster from one stopped node, after the disks of a quorum are lost")
        .arg(
            Arg::new("storage.path")
                .long("storage.path")
                .value_name("DIR")
                .required(true)
                .value_parser(value_parser!(PathBuf))
                .help("The storage path of the surviving node, which must be stopped."),
        )
        .arg(
            Arg::new("object-store")
                .long("object-store")
                .value_name("URL")
                .help("The object store of the cluster. Default: inside --storage.path."),
        )
        .args(confirm::args())
        .after_help(
            "Stop all nodes first, and run this command on one of them, as the user that runs the server. All other \
             nodes are removed for good, and can only join again with an empty storage path. If the command is \
             interrupted, run it again.",
        )
}

pub(super) async fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    install_crypto();
    // Damage that is found on the disk is reported in the log.
    log::init("warn", log::Format::Logfmt);

    let storage_path = matches.get_one::<PathBuf>("storage.path").expect("clap requires it");
    let object_store = matches.get_one::<String>("object-store").map(String::as_str);
    let recovery = Recovery::open(Arc::new(RealHost), storage_path, object_store).await?;

    let output = Output::of(matches);
    output.note(describe(recovery.survivor(), recovery.newer_manifests().await?))?;
    if !confirm::proceed(matches)? {
        return Ok(ExitCode::SUCCESS);
    }

    let partitions = recovery.survivor().cluster().partitions;
    let cluster_id = recovery
        .run(SystemClock::default().now_ms())
        .await
        .context("the recovery did not finish: fix the cause and run it again")?;

    output.success(format_args!(
        "\nThe node is now the only member of cluster {cluster_id}.\n\
         Start it with its usual flags and --cluster.partitions={partitions}.\n\
         Then start the other nodes with empty storage paths. Until they have joined, new samples are on one disk."
    ))?;
    Ok(ExitCode::SUCCESS)
}

/// Describes what the recovery will do, and what may be lost.
fn describe(survivor: &Survivor, newer_manifests: usize) -> String {
    let cluster = survivor.cluster();
    let own = survivor.node_id();
    let topology = survivor.topology();
    let partitions = |condition: ReplicaCondition| -> Vec<String> {
        let all = survivor.partitions().filter(|id| survivor.replica(*id) == condition).map(|id| id.0);
        all.map(|number| number.to_string()).collect()
    };
    let damaged = partitions(ReplicaCondition::Damaged);
    let missing = partitions(ReplicaCondition::Missing);

    let mut lines = vec![format!("Node {own} becomes the only member of cluster {}, under a new id.", cluster.id)];
    lines.extend(survivor.interrupted_as().map(|_| "An earlier attempt was interrupted, and is completed.".to_owned()));
    let others: Vec<_> = topology.current_members().filter(|member| member.spec.id != own).collect();
    lines.extend((!others.is_empty()).then(|| "\nRemoved for good (stop them first if they run):".to_owned()));
    lines.extend(others.iter().map(|member| format!("  node {} at {}", member.spec.id, member.spec.peer)));

    lines.push("\nKept:".to_owned());
    let intact = partitions(ReplicaCondition::Intact).len();
    lines.push(format!(
        "  the samples and alert state on this disk: {intact} of {} partitions",
        survivor.partitions().len()
    ));
    lines.push(format!(
        "  {} and {}, as of metadata entry {}",
        count(survivor.document_count(), "document"),
        count(survivor.silence_count(), "silence"),
        survivor.metadata_index()
    ));
    lines.push(format!(
        "  everything in the object store ({} newer than this disk)",
        count(newer_manifests, "manifest")
    ));

    lines.push("\nLost, unless it is in the object store:".to_owned());
    lines.push("  samples, deletions, documents and silences that never reached this node".to_owned());
    if !damaged.is_empty() {
        lines.push(format!("  THE NEWEST SAMPLES OF THE DAMAGED PARTITIONS {}", damaged.join(" ")));
    }
    if !missing.is_empty() {
        lines.push(format!("  ALL SAMPLES AND ALERT STATE OF THE PARTITIONS NOT ON THIS DISK: {}", missing.join(" ")));
    }
    lines.join("\n")
}
