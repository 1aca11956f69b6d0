//! Templates of notifications: the Alertmanager's defaults, those of the configured files, and what they print of a message.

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
use std::sync::{Arc, LazyLock, OnceLock};

use pharos_fs::{ConfigFiles, read_text};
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

/// What the Alertmanager prints if nobody says otherwise: the same text, byte for byte.
const DEFAULTS: [&str; 3] = [
    include_str!("template/default/alerts.tmpl"),
    include_str!("template/default/receivers.tmpl"),
    include_str!("template/default/email.tmpl"),
];

/// All named templates, of which later definitions replace earlier ones. Clones share them.
#[derive(Clone, Debug)]
pub struct Templates {
    library: TemplateSet,
}

/// What templates print of one message.
#[derive(Debug)]
pub struct Texts<'a> {
    templates: Arc<Templates>,
    message: &'a Message,
    route_labels: BTreeMap<String, String>,
    /// Templates see no more alerts than so many; 0 for all.
    alerts_max: u64,
    /// Made for the first template: many a webhook has none.
    data: OnceLock<Data>,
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
    /// Reads the files that match any of some patterns. One that finds nothing is no error: its files may come later.
    pub fn read(fs: &dyn ConfigFiles, patterns: &[String]) -> Result<Self, String> {
        let mut files = Vec::new();
        for pattern in patterns {
            for path in fs.glob(pattern).map_err(|error| format!("{pattern}: {error}"))? {
                let text = read_text(fs, &path).map_err(|error| format!("{}: {error}", path.display()))?;
                files.push((path.file_name().unwrap_or_default().to_string_lossy().into_owned(), text));
            }
        }
        Self::new(&files)
    }

    /// Reads files, each with its name and text, over the defaults. The error names file and line.
    pub fn new(files: &[(String, String)]) -> Result<Self, String> {
        let Self { mut library } = Self::default();
        for (name, text) in files {
            library.add(name, text)?;
        }
        Ok(Self { library })
    }

    pub fn texts<'a>(self: &Arc<Self>, message: &'a Message) -> Texts<'a> {
        let route_labels = self.route_labels(message);
        for (label, error) in route_labels.iter().filter_map(|(label, printed)| Some((label, printed.as_ref().err()?)))
        {
            warn!(%label, %error, "left out a label of a route");
        }
        let printed = route_labels.into_iter().filter_map(|(label, printed)| Some((label, printed.ok()?)));
        let route_labels: BTreeMap<_, _> = printed.collect();
        Texts { templates: Arc::clone(self), message, route_labels, alerts_max: 0, data: OnceLock::new() }
    }

    /// What the labels of the message's route print, or why they do not.
    pub fn route_labels(&self, message: &Message) -> BTreeMap<String, Result<String, String>> {
        if message.route_labels.is_empty() {
            return BTreeMap::new();
        }
        let data = data::before_reason(message);
        let labels = RouteLabels::new(self, &message.route_labels, &data, message.now);
        let print = |label: &String| (label.clone(), labels.print(label, 0).map_err(error_text));
        message.route_labels.keys().map(print).collect()
    }

    /// What a template prints of data in the form that [`Texts::data`] has, as `amtool template render` takes it.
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
        Stop::Unanswered(query) => format!("notifications ask no queries: {query}"),
    }
}

impl Texts<'_> {
    /// What a field of the configuration prints.
    pub fn text(&self, template: &str) -> Result<String, String> {
        if template.contains("{{") { self.print(template, false) } else { Ok(template.to_owned()) }
    }

    /// The same, and what is printed is escaped for its place in HTML.
    pub fn html(&self, template: &str) -> Result<String, String> {
        self.print(template, true)
    }

    /// Templates in keys and texts of any YAML. A printed text that reads as YAML other than text becomes that value.
    pub fn value(&self, template: &Value) -> Result<serde_json::Value, String> {
        payload::printed(template, &|template| self.text(template))
    }

    /// The data of templates as webhooks get it (version 4), with no more than so many alerts; 0 for all.
    pub fn data(&self, max_alerts: u64) -> WebhookData<'_> {
        WebhookData::new(self.message, &self.alerts(max_alerts), &self.route_labels)
    }

    /// The same templates over no more than so many alerts; 0 for all.
    pub fn with_first(self, max_alerts: u64) -> Self {
        Self { alerts_max: max_alerts, data: OnceLock::new(), ..self }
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
        self.templates.library.render(template, self.data.get_or_init(data), form).map_err(error_text)
    }
}
