//! `pharos query instant|range|explain [URL] EXPR`: queries a server and prints the result as a table or as JSON.

mod explain;

use std::io::IsTerminal;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Command};
use comfy_table::{Table, presets};
use serde_json::Value;

use super::client::{Client, connection_args, operand_args, url_and_operand};
use super::fields::items;
use super::output::{self, Output};
use super::{duration, eprint_line, print_line, time_flag};

/// The column headers of the tables for instant and range results.
const INSTANT_COLUMNS: [&str; 2] = ["series", "value"];
const RANGE_COLUMNS: [&str; 3] = ["series", "time", "value"];
/// The arguments that select a time range.
const RANGE_ARGS: [&str; 4] = ["since", "start", "end", "step"];

pub(crate) fn command() -> Command {
    let common = |name: &'static str| {
        Command::new(name)
            .args(operand_args("EXPR", "PromQL expression."))
            .arg(Arg::new("tenant").long("tenant").value_name("ID").help("Tenant to query."))
            .arg(
                Arg::new("partial-response")
                    .long("partial-response")
                    .action(ArgAction::SetTrue)
                    .help("Without a quorum, read the replicas that can be reached, and warn of what may be missing."),
            )
    };

    let time = || time_flag::arg("time", "Evaluation time. Default: now.");
    let range = || {
        [
            Arg::new("since")
                .long("since")
                .value_name("DURATION")
                .value_parser(duration)
                .conflicts_with("start")
                .help("Length of the range, such as 6h. Default: 1h."),
            time_flag::arg("start", "Start of the range. Default: --since before the end."),
            time_flag::arg("end", "End of the range. Default: now."),
            Arg::new("step")
                .long("step")
                .value_name("DURATION")
                .help("Query resolution step. Default: 1/250 of the range."),
        ]
    };

    Command::new("query")
        .about("Run a PromQL query against a server")
        .subcommand_required(true)
        .args(connection_args())
        .arg(output::arg())
        .subcommand(common("instant").about("Run an instant query").arg(time()))
        .subcommand(common("range").about("Run a range query").args(range()))
        .subcommand(
            common("explain")
                .about("Show the plan and the estimated cost of an instant or range query")
                .arg(
                    Arg::new("analyze")
                        .long("analyze")
                        .action(ArgAction::SetTrue)
                        .help("Also run the query, and show the measured values next to the estimates."),
                )
                .arg(time().conflicts_with_all(RANGE_ARGS))
                .args(range()),
        )
        .after_help(
            "Examples:\n  \
             pharos query instant 'up'\n  \
             pharos query range --url=http://node-1:9090 'rate(http_requests_total[5m])' --since=6h -o json\n  \
             pharos query explain http://localhost:9090 'sum(rate(http_requests_total[5m]))' --analyze --step=1m",
        )
}

pub(crate) fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let (kind, matches) = matches.subcommand().expect("clap requires the subcommand");
    let (url, expr) = url_and_operand(matches)?;

    let mut form = vec![("query", expr.to_owned())];
    form.extend(matches.get_flag("partial-response").then(|| ("partial_response", "true".to_owned())));
    let path = match kind {
        "instant" => {
            form.extend(text(matches, "time").map(|time| ("time", time)));
            "query"
        }
        "range" => {
            form.extend(range_form(matches)?);
            "query_range"
        }
        _ => {
            if RANGE_ARGS.iter().any(|name| matches.contains_id(name)) {
                form.extend(range_form(matches)?);
            } else {
                form.extend(text(matches, "time").map(|time| ("time", time)));
            }
            form.push(("analyze", matches.get_flag("analyze").to_string()));
            "explain"
        }
    };

    let response = send(url, matches, path, &form)?;
    for word in ["warnings", "infos"] {
        for note in response[word].as_array().into_iter().flatten() {
            eprint_line(format_args!("{}: {}", word.trim_end_matches('s'), note.as_str().unwrap_or_default()));
        }
    }

    if Output::of(matches).is_json() {
        print_line(serde_json::to_string_pretty(&response["data"])?)?;
    } else if kind == "explain" {
        print_line(explain::table(&response["data"]))?;
    } else {
        print_line(table(&response["data"]))?;
    }
    Ok(ExitCode::SUCCESS)
}

fn text(matches: &ArgMatches, name: &str) -> Option<String> {
    matches.get_one::<String>(name).cloned()
}

/// Returns the `start`, `end` and `step` parameters, with defaults relative to the current time.
fn range_form(matches: &ArgMatches) -> anyhow::Result<Vec<(&'static str, String)>> {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH)?.as_secs_f64();
    let given = |name| time_flag::absolute_ms(&text(matches, name)?).map(|ms| ms as f64 / 1000.0);
    let end = given("end").unwrap_or(now);
    let since = matches.get_one::<Duration>("since").map_or(3600.0, Duration::as_secs_f64);
    let start = given("start").unwrap_or(end - since);
    let step = text(matches, "step").unwrap_or_else(|| ((end - start) / 250.0).max(1.0).to_string());
    Ok(vec![("start", start.to_string()), ("end", end.to_string()), ("step", step)])
}

fn send(url: &str, matches: &ArgMatches, path: &str, form: &[(&str, String)]) -> anyhow::Result<Value> {
    let client = Client::at(url, matches)?.with_tenant(text(matches, "tenant"))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    Ok(runtime.block_on(client.post(path, form))?)
}

/// Formats the `data` of a response as a table. Borders are drawn only on a terminal, so that a pipe gets plain
/// columns.
fn table(data: &Value) -> Table {
    let mut table = Table::new();
    table.load_style(if std::io::stdout().is_terminal() { presets::UTF8_FULL_CONDENSED } else { presets::NOTHING });

    let result = &data["result"];
    match data["resultType"].as_str() {
        Some("matrix") => {
            table.set_header(RANGE_COLUMNS);
            for series in result.as_array().into_iter().flatten() {
                let name = series_name(&series["metric"]);
                let mut points: Vec<&Value> =
                    items(&series["values"]).iter().chain(items(&series["histograms"])).collect();
                points.sort_by_key(|point| time_ms(&point[0]));
                for point in points {
                    table.add_row([name.clone(), time(&point[0]), sample(&point[1])]);
                }
            }
        }
        Some("vector") => {
            table.set_header(INSTANT_COLUMNS);
            for element in result.as_array().into_iter().flatten() {
                let point = element.get("histogram").unwrap_or(&element["value"]);
                table.add_row([series_name(&element["metric"]), sample(&point[1])]);
            }
        }
        kind => {
            table.set_header(INSTANT_COLUMNS);
            table.add_row([kind.unwrap_or_default().to_owned(), plain(&result[1])]);
        }
    }

    table
}

/// Formats a series in PromQL syntax: `name{a="b"}`.
fn series_name(metric: &Value) -> String {
    let labels = metric
        .as_object()
        .into_iter()
        .flatten()
        .map(|(name, value)| (name.as_str(), value.as_str().unwrap_or_default()));
    let labels = pharos_model::LabelSet::from_pairs(labels);
    let name = labels.metric_name().unwrap_or_default().to_owned();
    // A line break in a name could pass for another row. In braces, the name is quoted.
    if name.contains(char::is_control) {
        return labels.to_string();
    }
    let rest = labels.without(pharos_model::labels::METRIC_NAME);
    if rest.is_empty() && !name.is_empty() { name } else { format!("{name}{rest}") }
}

/// Formats a float, or a native histogram as Prometheus writes it: `{count:3, sum:4.5, (1,2]:3}`.
fn sample(value: &Value) -> String {
    if !value.is_object() {
        return plain(value);
    }
    let mut parts = vec![format!("count:{}", plain(&value["count"])), format!("sum:{}", plain(&value["sum"]))];
    for bucket in items(&value["buckets"]) {
        let open = if bucket[0] == 1 || bucket[0] == 3 { '[' } else { '(' };
        let close = if bucket[0] == 0 || bucket[0] == 3 { ']' } else { ')' };
        parts.push(format!("{open}{},{}{close}:{}", plain(&bucket[1]), plain(&bucket[2]), plain(&bucket[3])));
    }
    format!("{{{}}}", parts.join(", "))
}

fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn time_ms(value: &Value) -> i64 {
    (value.as_f64().unwrap_or_default() * 1000.0).round() as i64
}

fn time(value: &Value) -> String {
    chrono::DateTime::from_timestamp_millis(time_ms(value))
        .map_or_else(|| value.to_string(), |time| time.to_rfc3339_opts(chrono::SecondsFormat::AutoSi, true))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_range_has_defaults_whichever_way_its_times_are_given() {
        let form = |arguments: &[&str]| {
            let all = [&["query", "range", "url", "expr"], arguments].concat();
            range_form(command().get_matches_from(all).subcommand_matches("range").unwrap())
        };
        let expected = |start: &str, end: &str, step: &str| {
            [("start", start), ("end", end), ("step", step)].map(|(name, value)| (name, value.to_owned()))
        };
        assert_eq!(form(&["--end=1970-01-01T02:00:00Z"]).unwrap(), expected("3600", "7200", "14.4"));
        assert_eq!(
            form(&["--end=7200.5", "--start=1970-01-01T03:00:00+01:00"]).unwrap(),
            expected("7200", "7200.5", "1")
        );
        assert_eq!(form(&["--end=7200", "--since=25m"]).unwrap(), expected("5700", "7200", "6"));
        assert_eq!(form(&["--end=1970-01-02"]).unwrap(), expected("82800", "86400", "14.4"));
    }

    #[test]
    fn a_vector_becomes_rows() {
        let data =
            json!({"resultType": "vector", "result": [{"metric": {"__name__": "up", "job": "x"}, "value": [1, "1"]}]});
        let text = table(&data).to_string();
        assert!(text.contains(r#"up{job="x"}"#) && text.contains('1'), "{text}");
    }

    #[test]
    fn a_metric_name_cannot_add_a_row() {
        assert_eq!(series_name(&json!({"__name__": "x\nup"})), r#"{__name__="x\nup"}"#);
    }

    #[test]
    fn a_matrix_becomes_a_row_for_each_point() {
        let data = json!({"resultType": "matrix", "result": [{"metric": {}, "values": [[0, "1"], [1.5, "2"]]}]});
        let text = table(&data).to_string();
        assert!(text.contains("1970-01-01T00:00:01.500Z") && text.lines().count() == 3, "{text}");
    }
}
