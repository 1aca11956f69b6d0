//! The functions that Mimir adds to those of the Alertmanager.

use super::builtin_functions::query_escape;
use super::value::Value;
use super::{Environment, Stop, json};

/// Returns a link to a range query in Grafana's Explore. The arguments are Grafana's URL, the UID of a data source, the
/// start, the end and the expression.
pub(crate) fn grafana_explore_url(_: &Environment<'_>, arguments: &[Value]) -> Result<Value, Stop> {
    let [source, from, to, expression] = [1, 2, 3, 4].map(|at| json::written(&arguments[at].to_string().into()));
    let uid = if arguments[1].to_string().is_empty() { String::new() } else { format!(r#","uid":{source}"#) };
    let query =
        format!(r#""datasource":{{"type":"prometheus"{uid}}},"expr":{expression},"instant":false,"range":true"#);
    let pane = format!(r#"{{"range":{{"from":{from},"to":{to}}},"queries":[{{{query},"refId":"A"}}]}}"#);
    Ok(Value::text(format!("{}/explore?left={}", arguments[0], query_escape(&pane))))
}

/// Returns the expression in the generator URL of an alert. Mimir decodes it twice, which turns each `+` into a space.
pub(crate) fn query_from_generator_url(_: &Environment<'_>, arguments: &[Value]) -> Result<Value, Stop> {
    let url = arguments[0].to_string();
    let parameters = url.split('#').next().and_then(|url| url.split_once('?')).map_or("", |(_, parameters)| parameters);
    let expression = form_urlencoded::parse(parameters.as_bytes()).find(|(name, _)| name == "g0.expr");
    expression.map(|(_, text)| Value::text(&text)).ok_or_else(|| Stop::failed("the URL has no parameter g0.expr"))
}
