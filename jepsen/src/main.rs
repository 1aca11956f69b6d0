//! The command line of the harness.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};
use pharos_jepsen::alert_scenarios::{self, TROUBLES, TroubleOptions};
use pharos_jepsen::check::limit::TimeBounds;
use pharos_jepsen::env::abilities::{Abilities, Setting};
use pharos_jepsen::env::disk::DiskKind;
use pharos_jepsen::env::isolation;
use pharos_jepsen::env::net::NetKind;
use pharos_jepsen::nemesis::Fault;
use pharos_jepsen::report::{self, Report};
use pharos_jepsen::run::{Facts, RunOptions, judge, run};
use pharos_jepsen::{VIOLATED, bugs, history};

/// Injects faults into real pharos nodes and checks what clients observed.
///
/// Exits with 0 if all promises were kept, 1 if one was broken or could not be checked, and 2 if the run could not be
/// performed.
#[derive(Debug, Parser)]
struct Arguments {
    #[command(subcommand)]
    command: Task,
}

#[derive(Debug, Subcommand)]
enum Task {
    /// Run nodes, faults and clients, then check the history
    Run(Box<RunOptions>),
    /// Check the history in a run's directory again
    Check { folder: PathBuf },
    /// Summarize the results of many runs
    Sum {
        /// Run directories, directories that contain them, or summaries stored by `--results`.
        paths: Vec<PathBuf>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        /// With `strict`, fail if the median recovery from a leader's death exceeds the promised time (M3).
        #[arg(long, value_enum, default_value = "strict")]
        time_bounds: TimeBounds,
    },
    /// List the faults, with the reason for each one that this machine cannot inject
    Faults,
    /// Cause and repair one trouble, and check that the alerts on Pharos itself fire and resolve
    Trouble(TroubleOptions),
    /// List the troubles and the alerts that each must trigger
    Troubles,
    /// Plant known bugs in a copy of the source tree, and check that they are caught
    Bugs {
        /// Names of the bugs. All are used if none is given.
        names: Vec<String>,
        /// Only check that the patches apply.
        #[arg(long)]
        check: bool,
        /// Root of the source tree.
        #[arg(long, default_value = ".")]
        tree: PathBuf,
        /// Directory for the copy of the tree, its build and its runs.
        #[arg(long, default_value = "target/jepsen-bugs")]
        work: PathBuf,
    },
}

fn main() -> ExitCode {
    match Arguments::parse().command.start() {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(VIOLATED as u8),
        Err(error) => {
            eprintln!("jepsen: {error:#}");
            ExitCode::from(2)
        }
    }
}

impl Task {
    fn start(self) -> Result<bool> {
        // This must happen before any thread is started, because the process re-executes itself.
        if let Self::Run(_) | Self::Trouble(_) = &self
            && !isolation::is_inside()
            && isolation::is_possible()
        {
            match isolation::enter()? {}
        }
        tokio::runtime::Runtime::new()?.block_on(self.work())
    }

    async fn work(self) -> Result<bool> {
        match self {
            Self::Run(options) => run(&options).await,
            Self::Check { folder } => check_again(&folder),
            Self::Sum { paths, json, time_bounds } => {
                let totals = report::add_up(&paths)?;
                println!("{}", if json { serde_json::to_string_pretty(&totals)? } else { totals.text() });
                Ok(totals.resumed_in_time() || time_bounds == TimeBounds::Lenient)
            }
            Self::Faults => {
                list_faults();
                Ok(true)
            }
            Self::Trouble(options) => alert_scenarios::run(&options).await,
            Self::Troubles => {
                for trouble in TROUBLES {
                    println!("{:26} {}: {}", trouble.name, trouble.about, trouble.alerts.join(", "));
                }
                Ok(true)
            }
            Self::Bugs { names, check, tree, work } => {
                let mut bugs = bugs::list(&tree.join("jepsen/bugs"))?;
                bugs.retain(|bug| names.is_empty() || names.contains(&bug.name));
                anyhow::ensure!(!bugs.is_empty(), "no such bug");
                if !check {
                    bugs::hunt(&bugs, &tree, &work).await?;
                    return Ok(true);
                }
                for bug in &bugs {
                    bugs::applies(bug, &tree).await?;
                    println!(
                        "{:26} {}\n    caught by {} in {}",
                        bug.name,
                        bug.about,
                        bug.caught_by.join(", "),
                        bug.run.join(" ")
                    );
                }
                Ok(true)
            }
        }
    }
}

fn check_again(folder: &std::path::Path) -> Result<bool> {
    let events = history::read(&folder.join("history.jsonl"))?;
    let mut summary: serde_json::Value = serde_json::from_slice(&std::fs::read(folder.join("summary.json"))?)?;
    let facts: Facts = serde_json::from_value(summary["facts"].take())?;
    let report = Report::new(facts, &events, judge);
    report::write(folder, &report, &events)?;
    println!("{}", report.text());
    Ok(report.holds())
}

fn list_faults() {
    let nodes = 5;
    let net = NetKind::Namespaces;
    let disk = DiskKind::Image;
    let best =
        Setting { nodes, net, disk, help: "--cluster.join", released: true, has_memory_limit: true, ..Setting::PLAIN };
    let found = Abilities::find(best);
    for fault in Fault::ALL {
        let reason = found.missing(fault.needs()).map_or_else(String::new, |reason| format!(" (not here: {reason})"));
        println!("{:20} {}{reason}", fault.name(), fault.about());
    }
}
