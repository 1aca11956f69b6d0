//! Rendering of route labels. They are templates that may refer to each other: `{{ routeLabels "team" }}`.

use std::cell::RefCell;
use std::collections::BTreeMap;

use pharos_template::Stop;
use pharos_template::notification::RenderOptions;

use super::{Data, Templates};

pub(super) struct RouteLabels<'a> {
    templates: &'a Templates,
    labels: &'a BTreeMap<String, String>,
    /// The data with which the labels are rendered.
    data: &'a Data,
    now_ms: i64,
    printed: RefCell<BTreeMap<String, String>>,
    /// The stack of labels that are being rendered, for detecting cycles.
    callers: RefCell<Vec<String>>,
}

impl<'a> RouteLabels<'a> {
    pub(super) fn new(
        templates: &'a Templates,
        labels: &'a BTreeMap<String, String>,
        data: &'a Data,
        now_ms: i64,
    ) -> Self {
        Self { templates, labels, data, now_ms, printed: RefCell::default(), callers: RefCell::default() }
    }

    /// Renders a label, or returns an empty string if there is none with this name. Fails if the label is part of a
    /// cycle. `nesting` is the template nesting depth of the caller.
    pub(super) fn print(&self, name: &str, nesting: usize) -> Result<String, Stop> {
        let Some(template) = self.labels.get(name) else { return Ok(String::new()) };
        if let Some(printed) = self.printed.borrow().get(name) {
            return Ok(printed.clone());
        }
        let is_circle = self.callers.borrow().iter().any(|caller| caller == name);
        self.callers.borrow_mut().push(name.to_owned());
        if is_circle {
            return Err(Stop::Failed(format!("route label cycle detected: {}", self.callers.take().join(" -> "))));
        }
        let route_label = |name: &str, nesting| self.print(name, nesting);
        let form = RenderOptions { is_html: false, now_ms: self.now_ms, route_label: &route_label, nesting };
        let printed = self.templates.library.render(template, self.data, form)?;
        self.callers.borrow_mut().pop();
        self.printed.borrow_mut().insert(name.to_owned(), printed.clone());
        Ok(printed)
    }
}
