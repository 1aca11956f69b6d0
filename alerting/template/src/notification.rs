//! Templates with the Alertmanager's functions. The caller supplies the data and the default templates.

use pharos_model::TenantId;
use pharos_model::tenant::ANONYMOUS;

use crate::library::{Library, Source};
use crate::run::{Job, Limits};
use crate::value::Value;
use crate::{Environment, QueryResults, Stop, functions, run};

/// The limits for rendering one text. An email about ten thousand alerts fits within them.
const LIMITS: Limits = Limits { steps: 5_000_000, printed_bytes: 64 << 20 };
/// The limits for a text of an untrusted configuration.
const UNTRUSTED_LIMITS: Limits = Limits { steps: 200_000, printed_bytes: 1 << 20 };

/// A set of named templates. A later definition replaces an earlier one of the same name. Clones share the templates.
#[derive(Clone, Debug, Default)]
pub struct TemplateSet {
    library: Library,
    /// The tenant that has uploaded the templates, which are then not trusted.
    tenant: Option<TenantId>,
}

/// Everything that rendering depends on besides the template and its data.
#[derive(Clone, Copy)]
pub struct RenderOptions<'a> {
    /// Whether values are escaped for their context in HTML.
    pub is_html: bool,
    pub now_ms: i64,
    /// Implements the `routeLabels` function. It receives the label name and the current nesting depth.
    pub route_label: &'a dyn Fn(&str, usize) -> Result<String, Stop>,
    /// The depth of the template calls that enclose this one.
    pub nesting: usize,
}

impl std::fmt::Debug for RenderOptions<'_> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("RenderOptions").field("is_html", &self.is_html).finish_non_exhaustive()
    }
}

impl TemplateSet {
    /// Marks the templates as those of a tenant, which lowers the limits on the work and the output of rendering.
    pub fn untrusted(self, tenant: TenantId) -> Self {
        Self { tenant: Some(tenant), ..self }
    }

    /// Adds the definitions in `text`. A syntax error names `file_name` and the line.
    pub fn add(&mut self, file_name: &str, text: &str) -> Result<(), String> {
        let source = Source { name: file_name.to_owned(), text: text.to_owned() };
        self.library.read(source, functions::of_notifications).map(drop)
    }

    /// Renders `template`, which may call the templates of this set.
    pub fn render(&self, template: &str, data: &Value, options: RenderOptions<'_>) -> Result<String, Stop> {
        let mut library = self.library.clone();
        let source = Source { name: String::new(), text: template.to_owned() };
        let template = library.read(source, functions::of_notifications).map_err(Stop::Failed)?;

        run::run(Job {
            template: &template,
            library: &library,
            data,
            environment: &Environment {
                now_ms: options.now_ms,
                external_url: "",
                query_results: &QueryResults::default(),
            },
            route_label: options.route_label,
            nesting: options.nesting,
            limits: if self.tenant.is_some() { UNTRUSTED_LIMITS } else { LIMITS },
            is_html: options.is_html,
            tenant: self.tenant.as_ref().map_or(ANONYMOUS, TenantId::as_str),
        })
    }
}

/// Checks the syntax of a notification template. The error names the template and the line.
pub fn check(name: &str, text: &str) -> Result<(), String> {
    TemplateSet::default().add(name, text)
}
