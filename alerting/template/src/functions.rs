//! The tables of functions that templates may call, with their signatures and implementations.

use super::value::Value;
use super::value::collection::ListKind;
use super::{
    Environment, Stop, builtin_functions as go, mimir_functions as mimir, notification_functions as notifications,
    rule_functions as rules,
};

#[derive(Debug)]
pub(crate) struct Function {
    pub(crate) name: &'static str,
    pub(crate) takes: &'static [Type],
    /// The type of further arguments, if the function is variadic.
    pub(crate) more: Option<Type>,
    pub(crate) run: Run,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Run {
    Call(fn(&Environment<'_>, &[Value]) -> Result<Value, Stop>),
    /// `and` and `or`: returns the first argument with this truth value, or else the last. Later arguments are not
    /// evaluated.
    First(bool),
    /// `routeLabels`: renders a label of the route.
    RouteLabel,
    /// `tenantID`: returns the tenant that the templates belong to.
    Tenant,
}

/// The type of a function parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Type {
    Any,
    Text,
    Sample,
    Samples,
    /// `[]interface {}`
    List,
    Time,
}

impl Type {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Any => "interface {}",
            Self::Text => "string",
            Self::Sample => "*template.sample",
            Self::Samples => "template.queryResult",
            Self::List => "[]interface {}",
            Self::Time => "time.Time",
        }
    }

    pub(crate) fn takes(self, value: &Value) -> bool {
        match self {
            Self::Any => true,
            Self::Text => matches!(value, Value::Text(_)),
            Self::Sample => matches!(value, Value::Sample(_)),
            Self::Samples => matches!(value, Value::Samples(_)),
            Self::List => matches!(value, Value::List(list) if list.kind == ListKind::Any),
            Self::Time => matches!(value, Value::Time(_)),
        }
    }
}

/// Looks up a function that rule templates may call.
pub(crate) fn of_rules(name: &str) -> Option<&'static Function> {
    FUNCTIONS_OF_GO.iter().chain(FUNCTIONS_OF_RULES).find(|function| function.name == name)
}

/// Looks up a function that notification templates may call.
pub(crate) fn of_notifications(name: &str) -> Option<&'static Function> {
    FUNCTIONS_OF_GO
        .iter()
        .chain(FUNCTIONS_OF_NOTIFICATIONS)
        .chain(FUNCTIONS_OF_MIMIR)
        .find(|function| function.name == name)
}

type Call = fn(&Environment<'_>, &[Value]) -> Result<Value, Stop>;

const fn function(name: &'static str, takes: &'static [Type], call: Call) -> Function {
    Function { name, takes, more: None, run: Run::Call(call) }
}

const fn variadic(name: &'static str, takes: &'static [Type], more: Type, call: Call) -> Function {
    Function { name, takes, more: Some(more), run: Run::Call(call) }
}

const fn first(name: &'static str, wanted: bool) -> Function {
    Function { name, takes: &[Any], more: Some(Any), run: Run::First(wanted) }
}

use Type::{Any, List, Sample, Samples, Text, Time};

const FUNCTIONS_OF_GO: &[Function] = &[
    first("and", false),
    first("or", true),
    function("not", &[Any], go::not),
    function("len", &[Any], go::len),
    variadic("call", &[Any], Any, go::call),
    variadic("index", &[Any], Any, go::index),
    variadic("slice", &[Any], Any, go::slice),
    variadic("print", &[], Any, go::print),
    variadic("printf", &[Text], Any, go::printf),
    variadic("println", &[], Any, go::println),
    variadic("html", &[], Any, go::html),
    variadic("js", &[], Any, go::js),
    variadic("urlquery", &[], Any, go::urlquery),
    variadic("eq", &[Any], Any, go::eq),
    function("ne", &[Any, Any], go::ne),
    function("lt", &[Any, Any], go::lt),
    function("le", &[Any, Any], go::le),
    function("gt", &[Any, Any], go::gt),
    function("ge", &[Any, Any], go::ge),
];

const FUNCTIONS_OF_RULES: &[Function] = &[
    function("query", &[Text], rules::query),
    function("first", &[Samples], rules::first),
    function("label", &[Text, Sample], rules::label),
    function("value", &[Sample], rules::value),
    function("strvalue", &[Sample], rules::strvalue),
    function("sortByLabel", &[Text, Samples], rules::sort_by_label),
    variadic("args", &[], Any, rules::args),
    function("humanize", &[Any], rules::humanize),
    function("humanize1024", &[Any], rules::humanize1024),
    function("humanizeDuration", &[Any], rules::humanize_duration),
    function("humanizePercentage", &[Any], rules::humanize_percentage),
    function("humanizeTimestamp", &[Any], rules::humanize_timestamp),
    function("toTime", &[Any], rules::to_time),
    function("toDuration", &[Any], rules::to_duration),
    function("parseDuration", &[Text], rules::parse_duration),
    function("now", &[], rules::now),
    function("title", &[Text], rules::title),
    function("toUpper", &[Text], rules::to_upper),
    function("toLower", &[Text], rules::to_lower),
    function("match", &[Text, Text], rules::matches),
    function("reReplaceAll", &[Text, Text, Text], rules::replace_all),
    function("stripPort", &[Text], rules::strip_port),
    function("stripDomain", &[Text], rules::strip_domain),
    function("graphLink", &[Text], rules::graph_link),
    function("tableLink", &[Text], rules::table_link),
    function("externalURL", &[], rules::external_url),
    function("pathPrefix", &[], rules::path_prefix),
    function("urlQueryEscape", &[Text], rules::url_query_escape),
    function("safeHtml", &[Text], rules::safe_html),
];

const FUNCTIONS_OF_NOTIFICATIONS: &[Function] = &[
    function("toUpper", &[Text], rules::to_upper),
    function("toLower", &[Text], rules::to_lower),
    function("title", &[Text], notifications::title),
    function("trimSpace", &[Text], notifications::trim_space),
    function("join", &[Text, Any], notifications::join),
    function("match", &[Text, Text], rules::matches),
    function("safeHtml", &[Text], notifications::safe_html),
    function("safeUrl", &[Text], notifications::safe_url),
    function("urlUnescape", &[Text], notifications::url_unescape),
    function("reReplaceAll", &[Text, Text, Text], rules::replace_all),
    variadic("stringSlice", &[], Text, notifications::string_slice),
    Function { name: "routeLabels", takes: &[Text], more: None, run: Run::RouteLabel },
    function("date", &[Text, Time], notifications::date),
    function("tz", &[Text, Time], notifications::tz),
    function("now", &[], notifications::now),
    function("since", &[Time], notifications::since),
    function("addDuration", &[Text, Time], notifications::add_duration),
    function("humanizeDuration", &[Any], rules::humanize_duration),
    function("toDate", &[Text, Text], notifications::to_date),
    function("mustToDate", &[Text, Text], notifications::must_to_date),
    function("toJson", &[Any], notifications::to_json),
    function("base64encode", &[Text], notifications::base64_encode),
    function("base64decode", &[Text], notifications::base64_decode),
    variadic("list", &[], Any, notifications::list),
    variadic("append", &[List], Any, notifications::append),
    variadic("dict", &[], Any, notifications::dict),
];

const FUNCTIONS_OF_MIMIR: &[Function] = &[
    Function { name: "tenantID", takes: &[], more: None, run: Run::Tenant },
    function("grafanaExploreURL", &[Text, Text, Text, Text, Text], mimir::grafana_explore_url),
    function("queryFromGeneratorURL", &[Text], mimir::query_from_generator_url),
];
