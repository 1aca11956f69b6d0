//! Notification templates: the Alertmanager's defaults, the templates from the configured files, and their rendering
//! for a message.

mod data;
mod from_json;
mod payload;
mod route_labels;
mod webhook;

#[cfg(test)]
mod tests;
#[cfg(test)]
mod upstream_tests;

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use parking_lot::Mutex;
use pharos_fs::{ConfigFiles, read_text};
use pharos_model::TenantId;
use tracing::warn;

use crate::message::Message;
use crate::yaml_value::Value;
use pharos_template::Stop;
use pharos_template::notification::{RenderOptions, TemplateSet};
use pharos_template::value::Value as Data;

pub use data::fingerprint;
pub(crate) use data::{before, in_order};
use route_labels::RouteLabels;
pub use webhook::WebhookData;

/// The default templates. Their output matches the Alertmanager's byte for byte.
const DEFAULTS: [&str; 3] = [
    include_str!("template/default/alerts.tmpl"),
    include_str!("template/default/receivers.tmpl"),
    include_str!("template/default/email.tmpl"),
];

/// All named templates. A later definition replaces an earlier one with the same name. Clones share the templates.
#[derive(Clone, Debug)]
pub struct Templates {
    library: TemplateSet,
}

/// Renders templates for one message.
#[derive(Debug)]
pub struct Texts<'a> {
    templates: Arc<Templates>,
    message: &'a Message,
    route_labels: BTreeMap<String, String>,
    /// Maximum number of alerts that templates see, or 0 for no limit.
    alerts_max: u64,
    /// The template data. It is built on first use, because many webhooks use no templates.
    data: Mutex<Option<Data>>,
}

impl Default for Templates {
    fn default() -> Self {
        static READ: LazyLock<TemplateSet> = LazyLock::new(|| {
            let mut library = TemplateSet::default();
            for text in DEFAULTS {
                library.add("", text).expect("tests read the defaults");
            }
            library
        });
        Self { library: READ.clone() }
    }
}

impl Templates {
    /// Reads the template files that match any of `patterns`. A pattern without matches is not an error, because its
    /// files may be added later.
    pub fn read(fs: &dyn ConfigFiles, patterns: &[String]) -> Result<Self, String> {
        Self::new(&Self::read_files(fs, patterns)?)
    }

    /// Returns the name and the content of each file that matches one of the patterns.
    pub fn read_files(fs: &dyn ConfigFiles, patterns: &[String]) -> Result<Vec<(String, String)>, String> {
        let mut files = Vec::new();
        for pattern in patterns {
            for path in fs.glob(pattern).map_err(|error| format!("{pattern}: {error}"))? {
                let text = read_text(fs, &path).map_err(|error| format!("{}: {error}", path.display()))?;
                files.push((path.file_name().unwrap_or_default().to_string_lossy().into_owned(), text));
            }
        }
        Ok(files)
    }

    /// Parses template files, each given as name and content, on top of the defaults. An error includes the file and
    /// line.
    pub fn new(files: &[(String, String)]) -> Result<Self, String> {
        let Self { mut library } = Self::default();
        for (name, text) in files {
            library.add(name, text)?;
        }
        Ok(Self { library })
    }

    /// Lowers the limits on rendering, for templates that `tenant` has written.
    pub fn untrusted(self, tenant: TenantId) -> Self {
        Self { library: self.library.untrusted(tenant) }
    }

    pub fn texts<'a>(self: &Arc<Self>, message: &'a Message) -> Texts<'a> {
        let route_labels = self.route_labels(message);
        for (label, error) in route_labels.iter().filter_map(|(label, printed)| Some((label, printed.as_ref().err()?)))
        {
            warn!(%label, %error, "omitted a route label whose template failed");
        }
        let printed = route_labels.into_iter().filter_map(|(label, printed)| Some((label, printed.ok()?)));
        let route_labels: BTreeMap<_, _> = printed.collect();
        Texts { templates: Arc::clone(self), message, route_labels, alerts_max: 0, data: Mutex::default() }
    }

    /// Renders the labels of the message's route, with a result for each label.
    pub fn route_labels(&self, message: &Message) -> BTreeMap<String, Result<String, String>> {
        if message.route_labels.is_empty() {
            return BTreeMap::new();
        }
        let data = data::before_reason(message);
        let labels = RouteLabels::new(self, &message.route_labels, &data, message.now);
        let print = |label: &String| (label.clone(), labels.print(label, 0).map_err(error_text));
        message.route_labels.keys().map(print).collect()
    }

    /// Renders a template with JSON data in the format of [`Texts::data`], as `amtool template render` does.
    pub fn render(
        &self,
        template: &str,
        data: &serde_json::Value,
        now_ms: i64,
        is_html: bool,
    ) -> Result<String, String> {
        let (data, route_labels) = from_json::data(data)?;
        let labels = RouteLabels::new(self, &route_labels, &data, now_ms);
        self.library
            .render(
                template,
                &data,
                RenderOptions {
                    is_html,
                    now_ms,
                    route_label: &|name, nesting| labels.print(name, nesting),
                    nesting: 0,
                },
            )
            .map_err(error_text)
    }
}

fn error_text(stop: Stop) -> String {
    match stop {
        Stop::Failed(message) => message,
        Stop::NeedsQuery(query) => format!("notification templates cannot run queries: {query}"),
    }
}

impl Texts<'_> {
    /// Renders a configured field as plain text.
    pub fn text(&self, template: &str) -> Result<String, String> {
        if template.contains("{{") { self.print(template, false) } else { Ok(template.to_owned()) }
    }

    /// Renders a configured field as HTML, escaping each value for its context.
    pub fn html(&self, template: &str) -> Result<String, String> {
        self.print(template, true)
    }

    /// Renders the templates in the keys and strings of a YAML value. Output that parses as a YAML value other than a
    /// string becomes that value.
    pub fn value(&self, template: &Value) -> Result<serde_json::Value, String> {
        payload::printed(template, &|template| self.text(template))
    }

    /// Returns the template data as a webhook payload (version 4) with at most `max_alerts` alerts. 0 means no limit.
    pub fn data(&self, max_alerts: u64) -> WebhookData<'_> {
        WebhookData::new(self.message, &self.alerts(max_alerts), &self.route_labels)
    }

    /// Limits the number of alerts that templates see. 0 means no limit.
    pub fn with_first(self, max_alerts: u64) -> Self {
        Self { alerts_max: max_alerts, data: Mutex::default(), ..self }
    }

    /// Frees the template data, which is several times as large as the alerts. It is built again if it is needed.
    pub(crate) fn release_data(&self) {
        *self.data.lock() = None;
    }

    fn alerts(&self, max: u64) -> Vec<data::TemplateAlert<'_>> {
        let mut alerts = data::alerts(self.message);
        alerts.truncate(usize::try_from(max).ok().filter(|max| *max > 0).unwrap_or(usize::MAX));
        alerts
    }

    fn print(&self, template: &str, is_html: bool) -> Result<String, String> {
        let route_label = |name: &str, _| Ok(self.route_labels.get(name).cloned().unwrap_or_default());
        let form = RenderOptions { is_html, now_ms: self.message.now, route_label: &route_label, nesting: 0 };
        let data = || data::of(self.message, &self.alerts(self.alerts_max), self.route_labels.clone());
        let data = self.data.lock().get_or_insert_with(data).clone();
        self.templates.library.render(template, &data, form).map_err(error_text)
    }
}
