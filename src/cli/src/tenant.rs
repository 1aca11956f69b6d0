//! `pharos tenant`: lists the tenants of a running cluster, and deletes one.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::{Arg, ArgMatches, Command};
use http::Method;
use pharos_model::TenantId;
use serde_json::Value;

use super::client::{Client, connection_args};
use super::output::{self, Output};
use super::{confirm, eprint_line, table};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The trend of one day says nothing about a time further ahead.
const FORECAST_DAYS_MAX: f64 = 365.0;

pub(crate) fn command() -> Command {
    let list = Command::new("list")
        .about("Show the usage of each tenant against its limits")
        .after_help("Example: pharos tenant list");
    let delete = Command::new("delete")
        .about("Delete all samples, rules, silences and the Alertmanager of a tenant")
        .arg(Arg::new("tenant").value_name("TENANT").required(true).help("The tenant to delete."))
        .args(confirm::args())
        .after_help("The node must run with --web.enable-admin-api.\n\nExample: pharos tenant delete team-a");
    Command::new("tenant")
        .about("List and delete tenants")
        .subcommand_required(true)
        .args(connection_args())
        .arg(output::arg())
        .subcommands([list, delete])
}

pub(crate) fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let (command, matches) = matches.subcommand().expect("clap requires the subcommand");
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let client = Client::new(matches)?.with_timeout(REQUEST_TIMEOUT);
        if command == "list" { list(client, Output::of(matches)).await } else { delete(client, matches).await }
    })?;
    Ok(ExitCode::SUCCESS)
}

async fn list(client: Client, output: Output) -> anyhow::Result<()> {
    let response = client.get("status/tenants?trend=true").await?;
    let mut rows =
        table::plain(&["TENANT", "STATE", "SERIES", "SAMPLES/S", "RULE GROUPS", "SERIES/DAY", "AT LIMIT IN"]);
    for row in response["data"].as_array().context("the response has no list of tenants")? {
        let texts = ["tenant", "state"].map(|field| row[field].as_str().unwrap_or_default().to_owned());
        let usage = ["series", "ingestionRate", "ruleGroups"].map(|field| against_limit(row, field));
        rows.add_row([&texts[..], &usage[..], &forecast(row)[..]].concat());
    }
    table::right(&mut rows, &[2, 3, 4, 5, 6]);
    for warning in response["warnings"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        eprint_line(format_args!("warning: {warning}"));
    }
    Ok(output.result(&response["data"], table::shown(&rows))?)
}

fn against_limit(row: &Value, field: &str) -> String {
    let used = row[field].as_f64().unwrap_or_default();
    match row[format!("{field}Limit")].as_f64().filter(|limit| *limit > 0.0) {
        Some(limit) => format!("{used:.0} of {limit}"),
        None => format!("{used:.0}"),
    }
}

/// Returns the growth of a tenant's series, and the time in which it leads to the limit.
fn forecast(row: &Value) -> [String; 2] {
    let Some(per_day) = row["seriesPerDay"].as_f64() else { return ["-".to_owned(), "-".to_owned()] };
    let room = row["seriesLimit"].as_f64().unwrap_or_default() - row["series"].as_f64().unwrap_or_default();
    let time = match room / per_day {
        _ if room <= 0.0 => "now".to_owned(),
        days if per_day <= 0.0 || days > FORECAST_DAYS_MAX => "-".to_owned(),
        days if days < 2.0 => format!("{:.0}h", (days * 24.0).ceil()),
        days => format!("{days:.0}d"),
    };
    [format!("{per_day:+.0}"), time]
}

/// Describes what a tenant has now. Only an operator may ask, so a failure does not stop the deletion.
async fn holdings(client: &Client, tenant: &TenantId) -> String {
    let response = match client.get("status/tenants").await {
        Ok(response) => response,
        Err(error) => return format!("Its usage is unknown: {error}"),
    };
    match response["data"].as_array().into_iter().flatten().find(|row| row["tenant"] == tenant.as_str()) {
        Some(row) => {
            let [series, rate, groups] =
                ["series", "ingestionRate", "ruleGroups"].map(|it| row[it].as_f64().unwrap_or_default());
            format!(
                "It has {series:.0} series in memory and {groups:.0} rule groups, and receives {rate:.0} samples a second."
            )
        }
        None => "`pharos tenant list` does not show this tenant.".to_owned(),
    }
}

async fn delete(client: Client, matches: &ArgMatches) -> anyhow::Result<()> {
    let tenant = TenantId::new(matches.get_one::<String>("tenant").expect("clap requires the tenant"))?;
    let client = client.with_tenant(Some(tenant.to_string()))?;

    let output = Output::of(matches);
    output.note(format_args!("This deletes all samples, rules, silences and the Alertmanager of tenant {tenant}."))?;
    if confirm::is_attended(matches) {
        output.note(holdings(&client, &tenant).await)?;
    }
    if !confirm::proceed(matches)? {
        return Ok(());
    }

    client.call_plain(Method::POST, "compactor/delete_tenant").await?;
    output.note("Deleting, which takes about a minute. The cluster continues if this command is interrupted.")?;

    loop {
        match client.call_plain(Method::GET, "compactor/delete_tenant_status").await {
            Ok(status) if status["blocks_deleted"] == true => break,
            Ok(_) => {}
            Err(error) if error.is_transient() => eprint_line(format_args!("{error}, retrying")),
            Err(error) => return Err(error.into()),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }

    Ok(output.success(format_args!("Tenant {tenant} is deleted, and its name can be used again."))?)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_growth_leads_to_a_limit() {
        for (series, per_day, expected) in [
            (400, None, ["-", "-"]),
            (400, Some(20.0), ["+20", "30d"]),
            (400, Some(1200.0), ["+1200", "12h"]),
            (400, Some(-5.0), ["-5", "-"]),
            (400, Some(1.0), ["+1", "-"]),
            (1000, Some(0.0), ["+0", "now"]),
        ] {
            assert_eq!(forecast(&json!({"series": series, "seriesLimit": 1000, "seriesPerDay": per_day})), expected);
        }
    }
}
