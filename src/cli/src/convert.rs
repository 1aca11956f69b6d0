//! `pharos convert`: converts Prometheus Operator objects into files that `prometheus.yml` can reference, either once
//! or periodically.

mod cluster;
mod folder;

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use pharos_discovery::{DiscoveryMetrics, KubernetesClient};
use pharos_fs::{Disk, read_text};
use pharos_model::clock::SystemClock;
use pharos_model::duration;
use pharos_node::{client_context, discovery_options, log};
use pharos_operator::convert::{Converted, InputOptions, Objects, convert};
use pharos_promql::ParserOptions;
use prometheus::Registry;
use tokio::signal::unix::{SignalKind, signal};

use super::{eprint_line, features, files, files_arg, print_line};
use cluster::Cluster;
use folder::Folder;

const LEAVE_OUT: &str =
    "if there really are no such objects, leave this file out, or delete the output if it is the only one";

pub(crate) fn command() -> Command {
    let text = |name: &'static str, value: &'static str, help: &'static str| {
        Arg::new(name).long(name).value_name(value).help(help).conflicts_with("file")
    };

    Command::new("convert")
        .about("Turn ServiceMonitor, PodMonitor, Probe, ScrapeConfig and PrometheusRule objects into files for prometheus.yml")
        .arg(files_arg().required(false).help("Files with objects in YAML or JSON. Default: read the objects from a Kubernetes cluster"))
        .arg(
            Arg::new("output")
                .long("output")
                .value_name("FOLDER")
                .required(true)
                .value_parser(value_parser!(PathBuf))
                .help("Output directory for scrape_configs.yml and for rules/, which gets one file per PrometheusRule"),
        )
        .arg(text("kubeconfig", "FILE", "Kubeconfig of the cluster to read. Default: the cluster that this pod runs in"))
        .arg(text("namespace", "NAME", "Convert only objects in this namespace. Repeatable").action(ArgAction::Append))
        .arg(text("selector", "LABELS", "Convert only objects that match this label selector, as in kubectl get --selector"))
        .arg(
            text("every", "DURATION", "Keep running, and check for changes at this interval")
                .value_parser(|text: &str| duration::parse_ms(text).map(|ms| Duration::from_millis(ms.max(1000) as u64))),
        )
        .arg(Arg::new("default-namespace").long("default-namespace").value_name("NAME").help("Namespace of the objects that name none"))
        .arg(
            Arg::new("prometheus")
                .long("prometheus")
                .value_name("NAMESPACE/NAME")
                .value_parser(namespace_and_name)
                .help("Prometheus object whose scrape classes, intervals and limits apply. Default: the one in the files"),
        )
        .arg(features::argument())
        .after_help(
            "Examples:\n  \
             kubectl get servicemonitors,podmonitors,probes,prometheusrules --all-namespaces --output=yaml | pharos convert /dev/stdin --output=monitors\n  \
             pharos convert --kubeconfig=$HOME/.kube/config --selector=release=stack --output=monitors --every=30s\n\n\
             In prometheus.yml:\n  \
             scrape_config_files: [monitors/scrape_configs.yml]\n  \
             rule_files: [monitors/rules/*.yaml]",
        )
}

fn namespace_and_name(text: &str) -> Result<(String, String), &'static str> {
    let (namespace, name) = text.split_once('/').ok_or("use NAMESPACE/NAME")?;
    Ok((namespace.to_owned(), name.to_owned()))
}

fn input_options(matches: &ArgMatches) -> InputOptions {
    InputOptions {
        default_namespace: matches.get_one("default-namespace").cloned(),
        prometheus: matches.get_one("prometheus").cloned(),
    }
}

pub(crate) fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    super::server::install_crypto();
    log::init("warn", log::Format::Logfmt);

    let folder = Folder::new(matches.get_one::<PathBuf>("output").expect("clap requires it"));
    let parser = features::parser_options(matches)?;
    let mut objects = Objects::new(input_options(matches));

    for file in files(matches) {
        let text = read_text(&Disk, file).map_err(|error| anyhow::anyhow!("{}: {error}", file.display()))?;
        // What a failed `kubectl` leaves must not delete the jobs and rules of the last run.
        anyhow::ensure!(
            !text.trim().is_empty(),
            "{}: the input is empty, so the output was left as it is: {LEAVE_OUT}",
            file.display()
        );

        let added_before = objects.added();
        objects.read(&text).map_err(|error| anyhow::anyhow!("{}: {error}", file.display()))?;
        anyhow::ensure!(
            objects.added() > added_before || !folder.has_content(),
            "{}: it has no monitor, no rule and no other Kubernetes object, so the output was left as it is: {LEAVE_OUT}",
            file.display()
        );
    }

    if files(matches).next().is_some() {
        anyhow::ensure!(
            !(objects.is_empty() && folder.has_content()),
            "the input has no monitor and no rule, so the output was left as it is: delete it first if that is intended"
        );
        return Ok(write(&folder, convert(&objects, parser), &mut Vec::new())?);
    }

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        // PID 1 of a container ignores signals for which it has no handler.
        let mut terminated = signal(SignalKind::terminate())?;
        tokio::select! {
            ended = follow(matches, &folder, &parser) => ended,
            _ = terminated.recv() => Ok(ExitCode::SUCCESS),
        }
    })
}

async fn follow(matches: &ArgMatches, folder: &Folder, parser: &ParserOptions) -> anyhow::Result<ExitCode> {
    let given = |name: &str| matches.get_one::<String>(name).cloned().unwrap_or_default();
    let namespaces = matches.get_many("namespace").into_iter().flatten().cloned().collect();
    let metrics = DiscoveryMetrics::new(&Registry::new())?;
    let options = discovery_options(client_context(Arc::new(SystemClock::default())), metrics);
    let reader = KubernetesClient::new(given("kubeconfig"), &options)?;
    let cluster = Cluster { reader, namespaces, label_selector: given("selector"), options: input_options(matches) };

    let every: Option<&Duration> = matches.get_one("every");
    let mut known = Vec::new();
    loop {
        // The existing files are kept while the Kubernetes cluster is unreachable.
        match (cluster.objects().await, every) {
            (Ok(objects), None) => return Ok(write(folder, convert(&objects, *parser), &mut known)?),
            (Ok(objects), Some(_)) => drop(write(folder, convert(&objects, *parser), &mut known)?),
            (Err(error), None) => return Err(error),
            (Err(error), Some(_)) => eprint_line(format_args!("error: {error}")),
        }
        tokio::time::sleep(*every.expect("it returns without")).await;
    }
}

/// Writes the files and reports how many changed. Also reports what was left out if it differs from `known`.
fn write(folder: &Folder, converted: Converted, known: &mut Vec<String>) -> std::io::Result<ExitCode> {
    let is_all_skipped = !converted.problems.is_empty() && folder.would_be_emptied_by(&converted);
    let changes = if is_all_skipped { 0 } else { folder.write(&converted)? };
    if changes > 0 {
        print_line(format_args!("{changes} files changed; {} rule files are there", converted.rule_files.len()))?;
    }

    let warnings = converted.warnings.iter().map(|warning| format!("warning: {warning}"));
    let mut lines: Vec<_> =
        warnings.chain(converted.problems.iter().map(|problem| format!("skipped: {problem}"))).collect();
    if is_all_skipped {
        lines.push(
            "error: no job and no rule is left, so the output was left as it is: delete it first if that is intended"
                .to_owned(),
        );
    }

    if *known != lines {
        lines.iter().for_each(eprint_line);
    }
    *known = lines;

    Ok(if converted.problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
