//! Warnings and infos, as messages with the position that they refer to.

use std::collections::BTreeMap;

use pharos_model::number::format_g;
use pharos_promql::{Expr, Span};

use super::Plain;

/// The annotations of a query. Each message occurs once, with the position that was evaluated last, if it has a
/// position.
#[derive(Clone, Debug, Default)]
pub(crate) struct Remarks(BTreeMap<String, Option<Span>>);

impl Remarks {
    /// Returns the sorted messages, with `(line:column)` appended.
    pub(crate) fn render(&self, query: &str) -> Vec<String> {
        let show = |(text, about): (&String, &Option<Span>)| match about {
            Some(span) => format!("{text} ({})", span.position(query)),
            None => text.clone(),
        };
        self.0.iter().map(show).collect()
    }
}

impl Plain<'_> {
    pub(super) fn warn(&self, about: Span, text: impl Into<String>) {
        self.remark(Some(about), format!("PromQL warning: {}", text.into()));
    }

    pub(super) fn inform(&self, about: Option<Span>, text: impl Into<String>) {
        self.remark(about, format!("PromQL info: {}", text.into()));
    }

    fn remark(&self, about: Option<Span>, text: String) {
        self.remarks.borrow_mut().0.insert(text, about);
    }

    /// Warns if a quantile is not between 0 and 1.
    pub(super) fn check_quantile(&self, phi: f64, arg: &Expr) {
        if !(0.0..=1.0).contains(&phi) {
            let text = format!("quantile value should be between 0 and 1, got {}", format_g(phi));
            self.warn(arg.without_parens().span, text);
        }
    }
}
