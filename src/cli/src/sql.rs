//! `pharos sql [URL] STATEMENT`: runs SQL on a server, and prints a table or streams an export.

use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;

use anyhow::{Context as _, ensure};
use clap::{Arg, ArgMatches, Command};
use http_body_util::BodyExt;
use pharos_http::WARNINGS_HEADER;
use serde_json::Value;

use super::client::{Client, connection_args, operand_args, url_and_operand};
use super::fields::items;
use super::output::{self, OUTPUT};
use super::{eprint_line, print_line, print_text, table, time_flag};

/// A table is laid out in memory, so it shows at most this many rows by default.
const TABLE_ROWS_MAX: &str = "10000";
/// The flags that are sent as parameters of the same name.
const PARAMETERS: [&str; 4] = ["start", "end", "limit", "timeout"];

pub(crate) fn command() -> Command {
    let output = output::arg()
        .help("Output format. csv escapes formulas, spreadsheet also texts such as 007, and exact-csv nothing.");

    Command::new("sql")
        .about("Run a SQL query against a server")
        .args(operand_args("STATEMENT", "SQL, or - to read standard input."))
        .arg(
            output
                .value_parser(["table", "json", "csv", "exact-csv", "spreadsheet", "arrow", "parquet"])
                .default_value("table"),
        )
        .arg(Arg::new("tenant").long("tenant").value_name("ID").help("Tenant to query."))
        .arg(time_flag::arg("start", "Ignore samples before this time."))
        .arg(time_flag::arg("end", "Ignore samples after this time."))
        .arg(
            Arg::new("limit")
                .long("limit")
                .value_name("ROWS")
                .help("Maximum number of rows, or 0 for all. Default: 10000 for a table, and otherwise all."),
        )
        .arg(
            Arg::new("timeout")
                .long("timeout")
                .value_name("DURATION")
                .help("A timeout shorter than that of the server."),
        )
        .args(connection_args())
        .after_help(
            "Examples:\n  \
             pharos sql 'SELECT job, avg(value) FROM up GROUP BY job'\n  \
             pharos sql --url=http://node-1:9090 'SELECT * FROM up' -o parquet > up.parquet",
        )
}

pub(crate) fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let text = |name: &str| matches.get_one::<String>(name).cloned();
    let (url, statement) = url_and_operand(matches)?;
    let statement = if statement == "-" {
        io::read_to_string(io::stdin()).context("standard input")?
    } else {
        statement.to_owned()
    };
    let format = text(OUTPUT).unwrap_or_default();
    let is_binary = matches!(format.as_str(), "arrow" | "parquet");
    ensure!(!(is_binary && io::stdout().is_terminal()), "{format} is a binary format: redirect the output to a file");
    let mut form = vec![("query", statement)];
    form.extend(PARAMETERS.iter().filter_map(|name| Some((*name, text(name)?))));

    let client = Client::at(url, matches)?.with_tenant(text("tenant"))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    if format == "table" {
        form.extend(text("limit").is_none().then(|| ("limit", TABLE_ROWS_MAX.to_owned())));
        print_table(&runtime.block_on(client.post("sql", &form))?)?;
    } else {
        form.push(("format", format));
        runtime.block_on(async { export(client.download("sql", &form).await?).await })?;
    }
    Ok(ExitCode::SUCCESS)
}

fn print_table(response: &Value) -> io::Result<()> {
    let columns = items(&response["data"]["columns"]);
    let mut shown = table::plain(&columns.iter().filter_map(|column| column["name"].as_str()).collect::<Vec<_>>());
    let numbers = (0..columns.len()).filter(|at| matches!(columns[*at]["type"].as_str(), Some("double" | "integer")));
    table::right(&mut shown, &numbers.collect::<Vec<_>>());
    for row in items(&response["data"]["rows"]) {
        shown.add_row(items(row).iter().map(cell).collect::<Vec<_>>());
    }
    print_line(table::shown(&shown))?;
    print_warnings(&response["warnings"]);
    Ok(())
}

fn print_warnings(list: &Value) {
    items(list).iter().for_each(|warning| eprint_line(format_args!("warning: {}", cell(warning))));
}

fn cell(value: &Value) -> String {
    match value {
        Value::Null => "NULL".to_owned(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

async fn export(response: reqwest::Response) -> anyhow::Result<()> {
    const INCOMPLETE: &str =
        "the output is incomplete: its last line, or the server's slow queries, may give the reason";
    let mut warnings = response.headers().get(WARNINGS_HEADER).cloned();
    let mut body = reqwest::Body::from(response);
    let mut out = io::stdout();
    let mut for_terminal = Vec::new();
    while let Some(frame) = body.frame().await.transpose().context(INCOMPLETE)? {
        match frame.into_data() {
            Ok(bytes) if out.is_terminal() => for_terminal.extend_from_slice(&bytes),
            Ok(bytes) => match out.write_all(&bytes) {
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(()),
                written => written?,
            },
            Err(end) => warnings = end.trailers_ref().and_then(|it| it.get(WARNINGS_HEADER)).cloned().or(warnings),
        }
    }
    print_text(String::from_utf8_lossy(&for_terminal))?;
    print_warnings(&warnings.and_then(|list| serde_json::from_slice(list.as_bytes()).ok()).unwrap_or_default());
    Ok(out.flush()?)
}
