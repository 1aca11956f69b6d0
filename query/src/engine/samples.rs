//! Access to raw samples, for serving remote read to other stores.

use pharos_model::{Matcher, TenantId, TimeRange};
use pharos_promql::Span;
use pharos_promql::ast::{AtModifier, Expr, ExprKind, MatrixSelector, VectorSelector};
use pharos_promql::duration::DurationValue;

use super::{Engine, Expression, QueryOptions, Times};
use crate::error::QueryError;
use crate::value::QueryOutcome;

impl Engine {
    /// Returns a matrix of the samples of all matching series, including staleness markers. It has their start
    /// timestamps if `options` asks for them.
    ///
    /// Unlike in a PromQL selector, the matchers may match every series. No sample limit applies, only the memory
    /// limit. `range` must not be empty.
    pub async fn samples(
        &self,
        tenant: &TenantId,
        matchers: Vec<Matcher>,
        range: TimeRange,
        options: QueryOptions,
    ) -> Result<QueryOutcome, QueryError> {
        let (tree, options) = raw_query(matchers, range, options);
        // This text appears in the list of active queries and in the query log.
        let text = tree.to_string();
        self.query(tenant, Expression { text: &text, tree: Some(&tree) }, Times::instant(range.end_ms), options).await
    }
}

/// Returns the query for [`Engine::samples`], which must be evaluated at the end of `range`.
pub(super) fn raw_query(matchers: Vec<Matcher>, range: TimeRange, options: QueryOptions) -> (Expr, QueryOptions) {
    let selector = VectorSelector {
        name: None,
        matchers,
        offset: DurationValue::ZERO,
        // A fixed time asks for the start timestamps.
        at: (options.use_start_timestamps == Some(true)).then_some(AtModifier::End),
        anchored: false,
        smoothed: false,
        bypass_empty_matcher_check: true,
    };
    // Add 1 ms, because the window of a range selector is left-open.
    let range_ms = DurationValue::Ms(range.end_ms.saturating_sub(range.start_ms).saturating_add(1));
    let kind = ExprKind::Matrix(MatrixSelector { selector, range: range_ms });
    let tree = Expr { span: Span { start: 0, end: 0 }, kind };
    let options = QueryOptions { staleness_markers: true, max_samples: Some(u64::MAX), ..options };
    (tree, options)
}
