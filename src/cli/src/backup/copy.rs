//! `pharos backup copy`.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use clap::{Arg, ArgMatches, Command};
use pharos_model::Clock;
use pharos_model::clock::SystemClock;
use pharos_storage::backup::{CopyProgress, copy};
use serde_json::json;

use super::super::eprint_line;
use super::super::location::Location;
use super::super::output::Output;
use super::super::table::bytes;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

pub(super) fn command() -> Command {
    let store = |name: &'static str, help: &'static str| Arg::new(name).required(true).help(help);
    Command::new("copy")
        .about("Make or update a consistent copy of an object store, while its cluster runs")
        .arg(store("FROM", "The object store: a URL as in --object-store, the store's directory, or the --storage.path of a node."))
        .arg(store("TO", "An empty bucket prefix or directory, or an earlier copy of the same store."))
        .after_help(
            "The copy restores everything that FROM had when the command began. Only new objects are transferred. Objects that FROM no longer needs are deleted from TO at the end. If the command is interrupted, TO still restores the previous copy, and running it again continues.\n\n\
             A variable with the prefix PHAROS_FROM_ or PHAROS_TO_ applies to one side only, as in PHAROS_TO_AWS_ENDPOINT_URL. Other commands, such as verify, ignore it.\n\n\
             Exit codes: 0 the copy is complete; 1 it is not; 2 invalid usage.",
        )
}

pub(super) async fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let [from, to] = ["FROM", "TO"].map(|name| matches.get_one::<String>(name).expect("clap requires it"));
    let source = Location::existing(from).and_then(|at| at.open_with(environment("PHAROS_FROM_", std::env::vars())));
    let source = source.with_context(|| format!("open {from}"))?;
    let target = Location::any(to).and_then(|at| at.open_with(environment("PHAROS_TO_", std::env::vars())));
    let target = target.with_context(|| format!("open {to}"))?;

    let (progress, began, now_ms) = (CopyProgress::default(), Instant::now(), SystemClock::default().now_ms());
    let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    let mut copying = Box::pin(copy(&source, &target, &progress, now_ms));
    loop {
        if let Ok(copied) = tokio::time::timeout(PROGRESS_INTERVAL, &mut copying).await {
            copied.with_context(|| format!("copy {from} to {to}"))?;
            break;
        }
        if progress.has_listed.load(Ordering::Relaxed) {
            let (done, left) = (bytes(count(&progress.bytes)), bytes(count(&progress.bytes_left)));
            let objects = count(&progress.objects);
            eprint_line(format_args!("copied {objects} objects with {done}, {left} of data files remain"));
        } else {
            eprint_line("listing the objects to copy");
        }
    }
    // An interrupted run may have left parts of objects behind. No node has the ID 0.
    target.remove_abandoned_uploads(0, now_ms);
    target.abort_abandoned_uploads(now_ms).await;

    let [objects, size, deleted] = [&progress.objects, &progress.bytes, &progress.deleted].map(count);
    let seconds = began.elapsed().as_secs_f64();
    Output::of(matches).result(
        &json!({"objects": objects, "bytes": size, "deleted": deleted, "seconds": seconds}),
        format_args!(
            "the copy is complete: wrote {objects} objects with {} and deleted {deleted} in {seconds:.1} s",
            bytes(size)
        ),
    )?;
    Ok(ExitCode::SUCCESS)
}

/// Returns the variables for one side. Those with its prefix replace the ones of the same name, and their rivals.
fn environment(prefix: &str, all: impl IntoIterator<Item = (String, String)>) -> BTreeMap<String, String> {
    let mut variables: BTreeMap<_, _> = all.into_iter().collect();
    let own = |(name, value): (&String, &String)| Some((name.strip_prefix(prefix)?.to_owned(), value.clone()));
    let own: Vec<_> = variables.iter().filter_map(own).collect();
    for (name, value) in &own {
        let others = rivals(name);
        // An empty value only unsets its own setting.
        if !value.is_empty() || others.contains(&name.as_str()) {
            variables.retain(|shared, _| !others.contains(&shared.as_str()));
        }
    }
    variables.extend(own);
    variables
}

/// Returns the variables that would override this one, or be mixed with it. If one of them applied to both sides, the
/// copy could end up on the server that it is meant to back up.
fn rivals(name: &str) -> &'static [&'static str] {
    match name {
        "AWS_ENDPOINT_URL_S3" | "AWS_ENDPOINT_URL" | "AWS_ENDPOINT" => {
            &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"]
        }
        "AWS_ACCESS_KEY_ID" | "AWS_ROLE_ARN" => {
            &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_TOKEN"]
        }
        "AWS_PROFILE" => &[
            "AWS_ENDPOINT_URL_S3",
            "AWS_ENDPOINT_URL",
            "AWS_ENDPOINT",
            "AWS_ACCESS_KEY_ID",
            "AWS_SECRET_ACCESS_KEY",
            "AWS_ROLE_ARN",
            "AWS_WEB_IDENTITY_TOKEN_FILE",
        ],
        "GOOGLE_APPLICATION_CREDENTIALS" => {
            &["GOOGLE_SERVICE_ACCOUNT", "GOOGLE_SERVICE_ACCOUNT_KEY", "GOOGLE_SERVICE_ACCOUNT_PATH"]
        }
        "AZURE_STORAGE_ACCOUNT" | "AZURE_STORAGE_ACCOUNT_NAME" => {
            &["AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_ENDPOINT", "AZURE_ENDPOINT"]
        }
        "AZURE_CLIENT_ID" | "AZURE_STORAGE_SAS_TOKEN" => {
            &["AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY", "AZURE_CLIENT_ID", "AZURE_STORAGE_SAS_TOKEN"]
        }
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variable_with_a_prefix_applies_to_its_side_only() {
        let all =
            [("AWS_REGION", "both"), ("PHAROS_TO_AWS_REGION", "to")].map(|(name, value)| (name.into(), value.into()));
        let region = |prefix| environment(prefix, all.clone()).remove("AWS_REGION").unwrap();
        assert_eq!(["PHAROS_FROM_", "PHAROS_TO_"].map(region), ["both", "to"]);
    }

    #[test]
    fn a_variable_with_a_prefix_hides_the_shared_ones_that_would_override_it() {
        for (own, value, shared, is_hidden) in [
            ("AWS_ENDPOINT_URL", "to", "AWS_ENDPOINT_URL_S3", true),
            ("AWS_ENDPOINT_URL", "", "AWS_ENDPOINT_URL_S3", true),
            ("AWS_ENDPOINT_URL", "to", "AWS_ACCESS_KEY_ID", false),
            ("AWS_ACCESS_KEY_ID", "to", "AWS_SESSION_TOKEN", true),
            ("AWS_PROFILE", "to", "AWS_ACCESS_KEY_ID", true),
            ("AWS_PROFILE", "", "AWS_ACCESS_KEY_ID", false),
            ("GOOGLE_APPLICATION_CREDENTIALS", "to", "GOOGLE_SERVICE_ACCOUNT_KEY", true),
            ("AZURE_STORAGE_ACCOUNT", "to", "AZURE_STORAGE_ENDPOINT", true),
            ("AZURE_STORAGE_SAS_TOKEN", "to", "AZURE_STORAGE_KEY", true),
        ] {
            let all = [(format!("PHAROS_TO_{own}"), value.to_owned()), (shared.to_owned(), "both".to_owned())];
            let (from, to) = (environment("PHAROS_FROM_", all.clone()), environment("PHAROS_TO_", all));
            assert!(from.contains_key(shared) && to.contains_key(own), "{own}={value} and {shared}");
            assert_eq!(!to.contains_key(shared), is_hidden, "{own}={value} and {shared}");
        }
    }
}
