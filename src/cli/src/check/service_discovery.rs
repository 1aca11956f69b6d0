//! `pharos check service-discovery FILE JOB`: prints the targets that a job discovers, before and after relabelling, in
//! the format of `promtool`.

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::{Arg, ArgMatches, Command, value_parser};
use pharos_config::{ScrapeConfig, load};
use pharos_discovery::{Discovery, DiscoveryMetrics};
use pharos_fs::Disk;
use pharos_ingest::scrape::check::{Relabelled, relabelled};
use pharos_model::clock::SystemClock;
use pharos_model::{LabelSet, duration};
use pharos_node::{client_context, discovery_options, log};
use pharos_watch::Latest;
use prometheus::Registry;
use serde_json::{Map, Value, json};

use super::super::{eprint_line, print_text};

pub(crate) fn command() -> Command {
    Command::new("service-discovery")
        .about("Show the targets that a job's service discovery finds, before and after relabelling")
        .arg(
            Arg::new("file")
                .value_name("FILE")
                .required(true)
                .value_parser(value_parser!(PathBuf))
                .help("Configuration file"),
        )
        .arg(Arg::new("job").value_name("JOB").required(true).help("The job's name"))
        .arg(
            Arg::new("timeout")
                .long("timeout")
                .default_value("30s")
                .value_parser(|text: &str| duration::parse_ms(text).map(|ms| Duration::from_millis(ms.max(0) as u64)))
                .help("How long to wait for targets to be discovered"),
        )
        .after_help("Example: pharos check service-discovery prometheus.yml node --timeout=5s")
}

pub(crate) fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    super::super::server::install_crypto();
    log::init("info", log::Format::Logfmt);

    let file: &PathBuf = matches.get_one("file").expect("clap requires it");
    let name: &String = matches.get_one("job").expect("clap requires it");
    let loaded = match load(file, &Disk, &|name| std::env::var(name).ok()) {
        Ok(loaded) => loaded,
        Err(error) => {
            eprint_line(format_args!("Cannot load config {error}"));
            return Ok(ExitCode::FAILURE);
        }
    };

    let Some(job) = loaded.scrape_configs.iter().find(|job| job.job_name == *name) else {
        eprint_line(format_args!("Job {name} not found. Select one of:"));
        loaded.scrape_configs.iter().for_each(|job| eprint_line(format_args!("\t{}", job.job_name)));
        return Ok(ExitCode::FAILURE);
    };

    let timeout: Duration = *matches.get_one("timeout").expect("it has a default");
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let mut found = runtime.block_on(find(job, timeout))?;
    runtime.shutdown_background();

    found.sort_by(|a, b| a.discovered.cmp(&b.discovered));
    print_text(printed(&found))?;
    Ok(ExitCode::SUCCESS)
}

/// Returns the targets that are known when `timeout` expires. Discovery mechanisms do not signal that they have found
/// everything.
async fn find(job: &Arc<ScrapeConfig>, timeout: Duration) -> io::Result<Vec<Relabelled>> {
    let metrics = DiscoveryMetrics::new(&Registry::new()).map_err(io::Error::other)?;
    let discovery = Discovery::start(discovery_options(client_context(Arc::new(SystemClock::default())), metrics));
    discovery.apply(std::slice::from_ref(job)).await;
    tokio::time::sleep(timeout).await;
    let targets = discovery.targets().latest();
    Ok(targets.values().flatten().flat_map(|group| relabelled(group, job)).collect())
}

/// Formats the targets as JSON the way Go does, with `<`, `>` and `&` escaped.
fn printed(found: &[Relabelled]) -> String {
    let labels = |labels: &LabelSet| -> Map<String, Value> {
        labels.iter().map(|label| (label.name.to_owned(), label.value.into())).collect()
    };
    let target = |one: &Relabelled| {
        let mut target = json!({"discoveredLabels": labels(&one.discovered), "labels": labels(&one.labels)});
        if let Some(error) = &one.error {
            target["error"] = error.to_string().into();
        }
        target
    };
    let all: Vec<Value> = found.iter().map(target).collect();
    let text = serde_json::to_string_pretty(&all).expect("labels are texts");
    [('<', "\\u003c"), ('>', "\\u003e"), ('&', "\\u0026"), ('\u{2028}', "\\u2028"), ('\u{2029}', "\\u2029")]
        .into_iter()
        .fold(text, |text, (plain, escaped)| if text.contains(plain) { text.replace(plain, escaped) } else { text })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_are_printed_as_promtool_does() {
        let discovered = LabelSet::from_pairs([("__address__", "h:1"), ("a", "<b>")]);
        let kept = Relabelled { discovered: discovered.clone(), labels: discovered.clone(), error: None };
        let dropped = Relabelled { discovered, labels: LabelSet::empty(), error: None };
        let expected = "[\n  {\n    \"discoveredLabels\": {\n      \"__address__\": \"h:1\",\n      \"a\": \"\\u003cb\\u003e\"\n    },\n    \
                        \"labels\": {\n      \"__address__\": \"h:1\",\n      \"a\": \"\\u003cb\\u003e\"\n    }\n  },\n  {\n    \
                        \"discoveredLabels\": {\n      \"__address__\": \"h:1\",\n      \"a\": \"\\u003cb\\u003e\"\n    },\n    \"labels\": {}\n  }\n]";
        assert_eq!(printed(&[kept, dropped]), expected);
        assert_eq!(printed(&[]), "[]");
    }
}
