//! Go's templates: those of labels and annotations with Prometheus' functions, and those of notifications ([`notification`]) with the
//! Alertmanager's.
//!
//! An own reader and runner, not a library's: rule files have to be refused where Prometheus refuses them, and numbers, missing
//! labels and errors have to print as they do there. Nothing here waits: a template that asks for a query's result stops, and runs
//! again once [`QueryResults`] has it.

mod lex;
mod number;
mod parse;
mod quoted;
mod tree;

mod library;
mod run;

pub mod time;
pub mod value;

mod builtin_functions;
mod functions;
mod html;
pub mod json;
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

/// Stands before the text of every template.
const VARIABLES: &str =
    "{{$labels := .Labels}}{{$externalLabels := .ExternalLabels}}{{$externalURL := .ExternalURL}}{{$value := .Value}}";

/// What one label or annotation may cost.
const RULE_LIMITS: Limits = Limits { steps: 100_000, printed_bytes: 1 << 20 };

/// A template that was read. Clones share it.
#[derive(Clone, Debug)]
pub struct Template {
    text: Arc<str>,
    body: Body,
}

#[derive(Clone, Debug)]
enum Body {
    /// Nothing but text, as in most.
    Plain,
    Actions(Arc<Actions>),
    /// It is no template.
    Mistaken(Arc<SyntaxError>),
}

#[derive(Debug)]
struct SyntaxError {
    name: String,
    /// What Go says, with the place.
    message: String,
}

#[derive(Debug)]
struct Actions {
    /// Its text begins with [`VARIABLES`], which errors count.
    template: Arc<Definition>,
    library: Library,
}

impl PartialEq for Template {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

/// What a template can find out besides its subject.
#[derive(Clone, Copy, Debug)]
pub struct Environment<'a> {
    /// The evaluation's time.
    pub now_ms: TimestampMs,
    pub external_url: &'a str,
    pub query_results: &'a QueryResults,
}

/// The results of queries, all at one time.
#[derive(Clone, Debug, Default)]
pub struct QueryResults(BTreeMap<String, QueryResult>);

type QueryResult = Result<Arc<[Arc<Sample>]>, String>;

/// What a template is about: an element of an alerting rule's result.
#[derive(Clone, Debug)]
pub struct TemplateData(Value);

/// Why a template printed nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stop {
    /// It needs the result of this query.
    Unanswered(String),
    Failed(String),
}

impl Stop {
    fn failed(message: impl Into<String>) -> Self {
        Self::Failed(message.into())
    }
}

impl Template {
    /// Reads a template of an alert.
    pub fn new(alert: &str, text: &str) -> Self {
        let body = if text.contains("{{") {
            let (name, mut library) = (format!("__alert_{alert}"), Library::default());
            let source = Source { name: name.clone(), text: format!("{VARIABLES}{text}") };
            match library.read(source, functions::of_rules) {
                Ok(template) => Body::Actions(Arc::new(Actions { template, library })),
                Err(message) => Body::Mistaken(Arc::new(SyntaxError { name, message })),
            }
        } else {
            Body::Plain
        };
        Self { text: text.into(), body }
    }

    /// As it was written.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Whether it prints its own text, whatever it is about.
    pub fn is_plain(&self) -> bool {
        matches!(self.body, Body::Plain)
    }

    /// Why it can print nothing.
    pub fn syntax_error(&self) -> Option<&str> {
        if let Body::Mistaken(syntax_error) = &self.body { Some(&syntax_error.message) } else { None }
    }

    /// What it prints of a subject.
    pub fn expand(&self, template_data: &TemplateData, environment: &Environment<'_>) -> Result<String, Stop> {
        let Actions { template, library } = match &self.body {
            Body::Plain => return Ok(self.text.to_string()),
            Body::Actions(actions) => &**actions,
            Body::Mistaken(syntax_error) => {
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
        };
        run::run(job).map_err(|stop| match stop {
            Stop::Failed(message) => Stop::Failed(format!("error executing template {}: {message}", template.name)),
            unanswered => unanswered,
        })
    }
}

impl TemplateData {
    /// `external_url` is that of the flags.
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
    /// Keeps the result of a query.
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

/// The address of a query's table, below that of the node.
pub fn table_link(query: &str) -> String {
    format!("/graph?g0.expr={}&g0.tab=1", builtin_functions::query_escape(query))
}
