//! Finds out which metrics are read, and what dropping others would save and break.

mod index;
mod preview;
mod standing_readers;

use std::sync::Arc;

use pharos_model::labels::METRIC_NAME;
use pharos_model::{Matcher, ReadScope};
use pharos_query::engine::{ReadObserver, Reader};

use crate::{App, Node, dropping};
pub use preview::{DropPreview, TenantPreview};
pub use standing_readers::words;

/// Sees every read of this node.
#[derive(Debug)]
pub(crate) struct Reads {
    pub node: Arc<Node>,
}

impl ReadObserver for Reads {
    fn is_active(&self) -> bool {
        !self.node.drop_rules().is_empty()
    }

    fn observe(&self, scope: &ReadScope, _reader: Reader, selectors: &[&[Matcher]]) -> Vec<String> {
        dropping::warnings(self.node.drop_rules(), scope, selectors)
    }
}

impl App {
    /// Accounts for a read that the query engine does not see, and returns its warnings.
    pub fn observe_read<'a>(
        &self,
        scope: &ReadScope,
        reader: Reader,
        selectors: impl IntoIterator<Item = &'a Vec<Matcher>>,
    ) -> Vec<String> {
        if !self.reads.is_active() {
            return Vec::new();
        }
        self.reads.observe(scope, reader, &selectors.into_iter().map(Vec::as_slice).collect::<Vec<_>>())
    }
}

/// Returns whether a matcher says which metrics are meant, unlike `__name__=~".+"` and `__name__!="x"`.
fn limits_name(matcher: &Matcher) -> bool {
    matcher.name == METRIC_NAME && !matcher.matches_empty() && !["", ".+"].contains(&matcher.value.as_str())
}
