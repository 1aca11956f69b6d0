//! An implementation of Go's templates. It provides Prometheus's functions for the labels and annotations of rules, and
//! the Alertmanager's functions for notifications ([`notification`]).
//!
//! The crate has its own parser and interpreter instead of using a library, because it must reject the same rule files
//! as Prometheus and print numbers, missing labels and errors identically. Nothing here blocks: a template that needs a
//! query result stops, and is run again once [`QueryResults`] has that result.

mod lex;
mod number;
mod parse;
mod quoted;
mod tree;

mod library;
mod run;

pub mod local_zone;
pub mod time;
pub mod value;

mod builtin_functions;
mod functions;
mod html;
pub mod json;
mod mimir_functions;
mod notification_functions;
mod print;
mod rule_functions;
mod time_layout;
mod time_parse;

pub mod notification;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_model::{LabelSet, TimestampMs};

use library::{Definition, Library, Source};
use pharos_model::vector::{Element, Point};
use run::{Job, Limits};
pub use time::format_time;
pub use time_layout::duration as go_duration;
use value::{AlertData, Sample, Value};

/// The variable definitions that are prepended to every rule template.
const VARIABLES: &str =
    "{{$labels := .Labels}}{{$externalLabels := .ExternalLabels}}{{$externalURL := .ExternalURL}}{{$value := .Value}}";

/// The limits for expanding one label or annotation.
const RULE_LIMITS: Limits = Limits { steps: 100_000, printed_bytes: 1 << 20 };

/// Estimates the memory of a template with this text once it is parsed.
pub fn parsed_bytes(text: &str) -> usize {
    const TEMPLATE_BYTES: usize = 512;
    const ACTION_BYTES: usize = 1280;
    TEMPLATE_BYTES + 2 * text.len() + ACTION_BYTES * text.matches("{{").count()
}

/// A parsed template of a rule's label or annotation. Clones share it.
#[derive(Clone, Debug)]
pub struct Template {
    text: Arc<str>,
    body: Body,
}

#[derive(Clone, Debug)]
enum Body {
    /// Text without actions, which is the common case.
    Plain,
    Actions(Arc<Actions>),
    /// The template has a syntax error.
    Invalid(Arc<SyntaxError>),
}

#[derive(Debug)]
struct SyntaxError {
    name: String,
    /// The error in Go's wording, including the position.
    message: String,
}

#[derive(Debug)]
struct Actions {
    /// The parsed template. Its text begins with [`VARIABLES`], and positions in errors include that prefix.
    template: Arc<Definition>,
    library: Library,
}

impl PartialEq for Template {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

/// The inputs of a template other than its data.
#[derive(Clone, Copy, Debug)]
pub struct Environment<'a> {
    /// The evaluation time.
    pub now_ms: TimestampMs,
    pub external_url: &'a str,
    pub query_results: &'a QueryResults,
}

/// The results of the queries that templates run, all at the same evaluation time.
#[derive(Clone, Debug, Default)]
pub struct QueryResults(BTreeMap<String, QueryResult>);

type QueryResult = Result<Arc<[Arc<Sample>]>, String>;

/// The data of a rule template: one element of an alerting rule's result.
#[derive(Clone, Debug)]
pub struct TemplateData(Value);

/// The reason why a template stopped without producing output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stop {
    /// The template needs the result of this query.
    NeedsQuery(String),
    Failed(String),
}

impl Stop {
    fn failed(message: impl Into<String>) -> Self {
        Self::Failed(message.into())
    }
}

impl Template {
    /// Parses a template of the alerting rule named `alert`. A syntax error is stored in the result.
    pub fn new(alert: &str, text: &str) -> Self {
        let body = if text.contains("{{") {
            let name = format!("__alert_{alert}");
            let mut library = Library::default();
            let source = Source { name: name.clone(), text: format!("{VARIABLES}{text}") };
            match library.read(source, functions::of_rules) {
                Ok(template) => Body::Actions(Arc::new(Actions { template, library })),
                Err(message) => Body::Invalid(Arc::new(SyntaxError { name, message })),
            }
        } else {
            Body::Plain
        };
        Self { text: text.into(), body }
    }

    /// Returns the template's source text.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns whether the template has no actions, so that it always expands to its own text.
    pub fn is_plain(&self) -> bool {
        matches!(self.body, Body::Plain)
    }

    /// Returns the template's syntax error, if any.
    pub fn syntax_error(&self) -> Option<&str> {
        if let Body::Invalid(syntax_error) = &self.body { Some(&syntax_error.message) } else { None }
    }

    /// Expands the template for one alert.
    pub fn expand(&self, template_data: &TemplateData, environment: &Environment<'_>) -> Result<String, Stop> {
        let Actions { template, library } = match &self.body {
            Body::Plain => return Ok(self.text.to_string()),
            Body::Actions(actions) => &**actions,
            Body::Invalid(syntax_error) => {
                let SyntaxError { name, message } = &**syntax_error;
                return Err(Stop::Failed(format!("error parsing template {name}: {message}")));
            }
        };

        let route_label = |_: &str, _| Err(Stop::failed("rules have no routes"));
        let job = Job {
            template,
            library,
            data: &template_data.0,
            environment,
            route_label: &route_label,
            nesting: 0,
            limits: RULE_LIMITS,
            is_html: false,
            tenant: "",
        };

        run::run(job).map_err(|stop| match stop {
            Stop::Failed(message) => Stop::Failed(format!("error executing template {}: {message}", template.name)),
            needs_query => needs_query,
        })
    }
}

impl TemplateData {
    /// Creates the data for one element. `external_url` is the server's external URL from the command-line flags.
    pub fn new(element: &Element, external_labels: &LabelSet, external_url: &Arc<str>) -> Self {
        Self(Value::Alert(Arc::new(AlertData {
            labels: element.labels.clone(),
            external_labels: external_labels.clone(),
            external_url: Arc::clone(external_url),
            value: Value::from(&element.point),
        })))
    }
}

impl QueryResults {
    /// Stores the result of a query.
    pub fn put(&mut self, query: String, result: Result<Vec<Element>, String>) {
        let sample = |element: Element| Arc::new(Sample { value: Value::from(&element.point), labels: element.labels });
        self.0.insert(query, result.map(|elements| elements.into_iter().map(sample).collect()));
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }

    fn of(&self, query: &str) -> Option<QueryResult> {
        self.0.get(query).cloned()
    }
}

impl From<&Point> for Value {
    fn from(point: &Point) -> Self {
        match point {
            Point::Float(value) => Self::Float(*value),
            Point::Histogram(histogram) => Self::Histogram(Arc::clone(histogram)),
        }
    }
}

/// Returns the link to a query's table view in the web UI, relative to the external URL.
pub fn table_link(query: &str) -> String {
    format!("/graph?g0.expr={}&g0.tab=1", builtin_functions::query_escape(query))
}
