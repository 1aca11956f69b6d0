//! `pharos server`.

mod secured;
mod takeover;

use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::time::Duration;

use clap::ArgMatches;
use pharos_http::process::{HistoryImport, ServerError};
use pharos_http::{Manual, process};
use pharos_node::flags::{FlagError, ServerFlags, given_values};
use pharos_node::{StartError, log};
use pharos_template::local_zone;
use tracing::{error, info, warn};

use self::secured::Secured;
use super::{EXIT_USAGE, EXIT_WRONG_MODE};

/// How long the process waits for abandoned file operations before it exits. They may hang with their file system.
const BLOCKING_WAIT_MAX: Duration = Duration::from_secs(2);

/// Finds the data of a Prometheus in the storage path.
type History = fn(&ServerFlags) -> HistoryImport;

/// `program` is the name under which the binary was invoked.
pub(crate) fn run(
    matches: &ArgMatches,
    program: &str,
    manual: &'static Manual,
    history: History,
) -> anyhow::Result<ExitCode> {
    install_crypto();
    let secured = secured::prepare(&given_values(matches))?;
    let defaults = secured.as_ref().map(|secured| secured.defaults.clone()).unwrap_or_default();

    let flags = match program {
        "prometheus" => ServerFlags::from_prometheus(matches, &defaults),
        _ => ServerFlags::with_defaults(matches, &defaults),
    };
    serve(flags, secured, manual, history)
}

/// Like [`run`], but takes the Alertmanager's flags.
pub(crate) fn run_alertmanager(
    matches: &ArgMatches,
    manual: &'static Manual,
    history: History,
) -> anyhow::Result<ExitCode> {
    let system = rustix::system::uname();
    serve(ServerFlags::from_alertmanagers(matches, &system.nodename().to_string_lossy()), None, manual, history)
}

fn serve(
    flags: Result<ServerFlags, FlagError>,
    secured: Option<Secured>,
    manual: &'static Manual,
    history: History,
) -> anyhow::Result<ExitCode> {
    let mut flags = match flags {
        Ok(flags) => flags,
        Err(error @ FlagError::Value { .. }) => {
            eprintln!("Error parsing command line arguments: {error}");
            return Ok(ExitCode::from(EXIT_USAGE));
        }
        Err(error @ (FlagError::Agent | FlagError::AgentOnly(_))) => {
            eprintln!("{error}");
            return Ok(ExitCode::from(EXIT_WRONG_MODE));
        }
    };

    log::init(&flags.log_level, flags.log_format);
    for warning in &flags.warnings {
        warn!("{warning}");
    }
    if let Some(value) = std::env::var("TZ").ok().filter(|value| local_zone::find(Some(value)).is_none()) {
        warn!(value, "TZ names no known time zone, so local times are in UTC");
    }

    install_crypto();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .worker_threads(flags.node.cores)
        .thread_name("pharos")
        .thread_stack_size(pharos_query::THREAD_STACK_BYTES)
        .build()?;

    if let Err(error) = takeover::ask(&flags.node, &runtime) {
        runtime.shutdown_timeout(BLOCKING_WAIT_MAX);
        return Err(error);
    }

    if let Some(secured) = secured {
        secured::install(secured, &mut flags)?;
    }

    let import = history(&flags);
    let outcome = runtime.block_on(process::run(flags, manual, import));
    runtime.shutdown_timeout(BLOCKING_WAIT_MAX);

    Ok(match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(ServerError::App(error @ StartError::Config { .. })) => {
            error!("{error}");
            ExitCode::from(EXIT_USAGE)
        }
        Err(ServerError::App(reason @ StartError::Moving(_))) => {
            info!("restarting, because {reason}");
            return Err(anyhow::Error::new(restart()).context("cannot restart the process"));
        }
        Err(error) => {
            error!(error = &error as &dyn std::error::Error, "node is exiting because of an error");
            ExitCode::FAILURE
        }
    })
}

/// Replaces the process by a new one with the same arguments and process id. It returns only on failure.
fn restart() -> std::io::Error {
    let mut args = std::env::args_os();
    // The path of the binary keeps the name of the process, but is invalid if the binary has been replaced.
    let program = std::env::current_exe().ok().filter(|path| path.exists()).unwrap_or_else(|| "/proc/self/exe".into());
    Command::new(program).arg0(args.next().unwrap_or_default()).args(args).exec()
}

/// Installs ring as the crypto provider for all TLS connections of the process.
pub(crate) fn install_crypto() {
    // This fails only if a provider is already installed, which is fine.
    let _ = pharos_http_client::crypto_provider().install_default();
}
