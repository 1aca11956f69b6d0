//! `pharos store retention`: shows the effect of retention rules. It queries a node, because only a node knows the
//! rules and the time by which data expires.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use http::StatusCode;
use pharos_fs::{Disk, read_text};
use pharos_model::duration;
use serde_json::Value;

use super::super::client::{Client, ClientError, connection_args};
use super::super::output::{self, Output};
use super::super::table::{bytes, plain, right, shown, time};
use super::super::{eprint_line, print_line};

/// Timeout of the request. It is long because the node may have to read the indexes of all files.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(600);
/// How long a push waits for the preview.
const REPORT_MAX: Duration = Duration::from_secs(20);

pub(crate) fn command() -> Command {
    Command::new("retention")
        .about("Show the retention rules and the data that they would delete now")
        .after_help("The node must run with --web.enable-admin-api.")
        .arg(
            Arg::new("file")
                .value_name("FILE")
                .value_parser(value_parser!(PathBuf))
                .help("A retention.yml with rules to preview. Default: the cluster's current document."),
        )
        .arg(
            Arg::new("dry-run")
                .long("dry-run")
                .action(ArgAction::SetTrue)
                .help("Has no effect, because this command never changes anything. To apply rules, run `pharos cluster config push retention.yml FILE`."),
        )
        .arg(output::json_switch())
        .args(connection_args())
}

pub(crate) async fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let client = Client::new(matches)?.with_timeout(REQUEST_TIMEOUT);
    let read = |file: &PathBuf| read_text(&Disk, Path::new(file)).with_context(|| format!("read {}", file.display()));
    let rules = matches.get_one::<PathBuf>("file").map(read).transpose()?;
    let form: Vec<_> = rules.into_iter().map(|rules| ("rules", rules)).collect();
    let response = client.post("status/retention", &form).await?;
    let data = &response["data"];
    if Output::of(matches).is_json() {
        print_line(serde_json::to_string_pretty(data)?)?;
    } else {
        print_line(table(data["rules"].as_array().map_or(&[], Vec::as_slice)))?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints to standard error what the rules in `text` would delete. A push must also work while the bucket is down, so
/// a failure is only a warning.
pub(crate) async fn report_deletions(client: &Client, text: &str) {
    let form = [("rules", text.to_owned())];
    let problem = match tokio::time::timeout(REPORT_MAX, client.post("status/retention", &form)).await {
        Ok(Ok(response)) => return eprint_line(table(response["data"]["rules"].as_array().map_or(&[], Vec::as_slice))),
        // The write that follows is rejected too, and reports the reason.
        Ok(Err(ClientError::Refused { status: StatusCode::BAD_REQUEST, .. })) => return,
        Ok(Err(error)) => format!("{:#}", anyhow::Error::new(error)),
        Err(_) => format!("no response within {REPORT_MAX:?}"),
    };
    eprint_line(format_args!("warning: cannot show what these rules delete: {problem}"));
}

fn table(rules: &[Value]) -> String {
    let mut table = plain(&["tenant", "series", "keep", "size", "to delete", "from", "to"]);
    let mut all = 0;
    let mut expired = 0;
    for rule in rules {
        let size = |of: &str| rule[of]["bytes"].as_u64().unwrap_or_default();
        let at = |of: &str| rule[of].as_i64().map_or_else(|| "-".to_owned(), time);
        (all, expired) = (all + size("usage"), expired + size("expired"));
        table.add_row([
            rule["tenant"].as_str().unwrap_or_default().to_owned(),
            rule["match"].as_str().unwrap_or("all others").to_owned(),
            rule["keep_ms"].as_i64().map_or_else(|| "for ever".to_owned(), duration::format_ms),
            bytes(size("usage")),
            bytes(size("expired")),
            at("expired_from_ms"),
            at("expired_until_ms"),
        ]);
    }

    right(&mut table, &[3, 4]);
    let summary = format!("{} of {} would be deleted now", bytes(expired), bytes(all));
    if rules.is_empty() { "there are no data files yet".to_owned() } else { format!("{}\n{summary}", shown(&table)) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_rule_has_a_line_and_deletions_are_summed() {
        let usage = |bytes: u64| json!({"series": 1, "samples": 1, "bytes": bytes});
        let rules = [
            json!({"tenant": "a", "match": "{job=\"b\"}", "keep_ms": null, "usage": usage(3 << 20), "expired": usage(0)}),
            json!({"tenant": "a", "match": null, "keep_ms": 86_400_000, "usage": usage(2 << 20), "expired": usage(1 << 20),
                   "expired_from_ms": 0, "expired_until_ms": 1_000}),
        ];
        let text = table(&rules);
        let lines: Vec<String> =
            text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        assert_eq!(lines[1], "a {job=\"b\"} for ever 3.0 MiB 0 B - -");
        assert_eq!(lines[2], "a all others 1d 2.0 MiB 1.0 MiB 1970-01-01T00:00:00Z 1970-01-01T00:00:01Z");
        assert_eq!(lines[3], "1.0 MiB of 5.0 MiB would be deleted now");
    }
}
