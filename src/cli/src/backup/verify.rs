//! `pharos backup verify`.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context as _, ensure};
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use pharos_maintenance::backup::Report;
use pharos_maintenance::state_backup::KeyFiles;
use pharos_storage::backup::Findings;
use serde_json::{Value, json};

use super::super::location::Location;
use super::super::output::Output;
use super::super::rehearsal::{rehearse, table_of_holes};
use super::super::table::{plain, right, shown, time};

pub(super) fn command() -> Command {
    Command::new("verify")
        .about("Rehearse a restore without writing to the object store, and list what would come back and what is missing")
        .arg(Arg::new("STORE").required(true).help(
            "The object store or a copy of it: a URL as in --object-store, a directory, or the --storage.path of a node.",
        ))
        .arg(
            Arg::new("deep")
                .long("deep")
                .action(ArgAction::SetTrue)
                .help("Also read all data files and verify their checksums."),
        )
        .arg(accept_doubts_arg())
        .arg(
            Arg::new("state-key-file")
                .long("state-key-file")
                .value_name("FILE")
                .value_parser(value_parser!(PathBuf))
                .help("Also check that the keys in this file decrypt the documents."),
        )
        .arg(
            Arg::new("gossip-secret-file")
                .long("gossip-secret-file")
                .value_name("FILE")
                .value_parser(value_parser!(PathBuf))
                .help("The same for the gossip secret of a cluster that has no key file."),
        )
        .after_help(
            "The store may be in use. The command needs memory, and space in the temporary directory, for the heads of one partition.\n\n\
             Exit codes: 0 a restore would be complete; 1 data is or may be missing, or the store cannot be read; 2 invalid usage.",
        )
}

pub(super) fn accept_doubts_arg() -> Arg {
    Arg::new("accept-doubts").long("accept-doubts").action(ArgAction::SetTrue).help(
        "Pass a store that cannot show whether it is complete, such as a snapshot or another store without a shipped WAL.",
    )
}

pub(super) fn is_complete(findings: &Findings, matches: &ArgMatches) -> bool {
    findings.holes.is_empty() && (findings.doubts.is_empty() || matches.get_flag("accept-doubts"))
}

pub(super) async fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let store = matches.get_one::<String>("STORE").expect("clap requires the store");
    let bucket = Location::existing(store).and_then(|at| at.open()).with_context(|| format!("open {store}"))?;
    let file = |flag: &str| matches.get_one::<PathBuf>(flag).map(PathBuf::as_path);
    let key_files = KeyFiles { state_key: file("state-key-file"), gossip_secret: file("gossip-secret-file") };
    let report =
        rehearse(&bucket, matches.get_flag("deep"), key_files).await.with_context(|| format!("read {store}"))?;
    let Report { cluster, findings, .. } = &report;
    let is_empty = cluster.is_none() && findings.tenants.is_empty() && findings.holes.is_empty();
    ensure!(!is_empty, "{store} is empty: no cluster has written there");
    let is_complete = is_complete(findings, matches);
    Output::of(matches).result(&as_json(&report, is_complete), as_text(&report, is_complete))?;
    Ok(ExitCode::from(u8::from(!is_complete)))
}

fn as_json(Report { cluster, partitions, copied_at_ms, findings }: &Report, is_complete: bool) -> Value {
    let tenants = findings.tenants.iter().map(|(tenant, range)| {
        let mut row = json!(range);
        row["tenant"] = json!(tenant);
        row
    });
    json!({
        "complete": is_complete,
        "cluster": cluster,
        "partitions": partitions,
        "copied_at_ms": copied_at_ms,
        "shipped_until_ms": findings.shipped_until_ms,
        "tenants": tenants.collect::<Vec<_>>(),
        "holes": findings.holes,
        "doubts": findings.doubts,
        "notes": findings.notes,
    })
}

fn as_text(Report { cluster, partitions, copied_at_ms, findings }: &Report, is_complete: bool) -> String {
    let mut table = plain(&["tenant", "from", "to", "data files"]);
    for (tenant, range) in &findings.tenants {
        table.add_row([tenant.clone(), time(range.min_time_ms), time(range.max_time_ms), range.data_files.to_string()]);
    }
    right(&mut table, &[3]);

    let mut lines = vec![shown(&table), String::new()];
    lines.extend(findings.doubts.iter().map(|doubt| format!("doubt: {doubt}")));
    lines.extend(findings.notes.iter().map(|note| format!("note: {note}")));
    lines.extend(copied_at_ms.map(|at_ms| format!("The last complete copy began at {}.", time(at_ms))));
    lines.extend(findings.shipped_until_ms.map(|at_ms| format!("The WAL was last shipped at {}.", time(at_ms))));

    if findings.holes.is_empty() {
        let from = cluster.iter().map(|cluster| format!(" --object-store.restore-from={cluster}"));
        let flags: String = from.chain(partitions.map(|count| format!(" --cluster.partitions={count}"))).collect();
        let verdict = match (findings.doubts.is_empty(), is_complete) {
            (true, _) if findings.has_accepted_loss => "A restore would lack only the samples that were given up.",
            (true, _) => "A restore would be complete.",
            (false, true) => "A restore would be complete, apart from the doubts.",
            (false, false) => "A restore may lack samples: pass --accept-doubts if you expect the doubts above.",
        };
        lines.push(format!("{verdict}{}{flags}", if flags.is_empty() { "" } else { " It needs" }));
    } else {
        lines.push(format!("\n{}\n", table_of_holes(&findings.holes)));
        lines.push(
            "Data is missing. A restore would stop, unless it has --object-store.restore-accept-loss.".to_owned(),
        );
    }

    lines.join("\n")
}
