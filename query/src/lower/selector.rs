//! Lowering of selectors and subqueries.

use pharos_promql::Span;
use pharos_promql::ast::{AtModifier, MatrixSelector, Subquery, VectorSelector};
use pharos_promql::duration::DurationValue;

use super::duration::{offset_ms, positive_ms};
use super::{Buckets, Lowering, merged};
use crate::error::QueryError;
use crate::functions::Selection;
use crate::plan::classic::AsClassic;
use crate::plan::{NameRule, Op, Plan, Query, RawRange, Read, Scan, Selector, SubqueryWindow, TimeShift};

/// Returns the plan of a scan. A converted histogram may have the labels of a stored series, and must not count twice.
pub(super) fn scan_plan(scan: Scan, scalars: Vec<Plan>, span: Span) -> Plan {
    let converts = AsClassic::from_marked(&scan.selector.matchers).is_some();
    let plan = Plan::vector(Op::Scan(scan), scalars, span);
    if converts { merged(plan, false) } else { plan }
}

impl Lowering<'_> {
    pub(super) fn instant_selector(&self, selector: &VectorSelector, span: Span) -> Result<Plan, QueryError> {
        let read = match selector.smoothed {
            true => Read::Smoothed { lookback_ms: self.settings.lookback_ms },
            false => Read::Instant { lookback_ms: self.settings.instant_lookback_ms() },
        };
        let scan = self.scan(self.selector(selector)?, read, NameRule::Keep);
        Ok(scan_plan(scan, Vec::new(), span))
    }

    pub(super) fn scan(&self, selector: Selector, read: Read, names: NameRule) -> Scan {
        let totals_only = self.buckets == Buckets::Unused && AsClassic::from_marked(&selector.matchers).is_none();
        Scan { selector, read, names, totals_only }
    }

    pub(super) fn selector(&self, selector: &VectorSelector) -> Result<Selector, QueryError> {
        let shift = self.shift(&selector.offset, selector.at)?;
        let mut matchers = selector.matchers.clone();
        if self.settings.histograms_as_classic {
            AsClassic::mark(&mut matchers);
        }
        Ok(Selector { matchers, shift })
    }

    pub(super) fn shift(&self, offset: &DurationValue, at: Option<AtModifier>) -> Result<TimeShift, QueryError> {
        let at = at.map(|at| match at {
            AtModifier::Timestamp(ts) => ts,
            AtModifier::Start => self.settings.start_ms,
            AtModifier::End => self.settings.end_ms,
        });
        Ok(TimeShift { offset_ms: offset_ms(offset, self.settings)?, at })
    }

    pub(super) fn range(&self, matrix: &MatrixSelector) -> Result<RawRange, QueryError> {
        let selection = match (matrix.selector.anchored, matrix.selector.smoothed) {
            (true, _) => Selection::Anchored,
            (_, true) => Selection::Smoothed,
            _ => Selection::Plain,
        };
        let range_ms = positive_ms(&matrix.range, self.settings)?;
        Ok(RawRange { range_ms, selection, lookback_ms: self.settings.lookback_ms })
    }

    pub(super) fn raw(&self, matrix: &MatrixSelector, span: Span) -> Result<Query, QueryError> {
        Ok(Query::Raw { selector: self.selector(&matrix.selector)?, range: self.range(matrix)?, span })
    }

    pub(super) fn window(&self, subquery: &Subquery) -> Result<SubqueryWindow, QueryError> {
        let step_ms = match &subquery.step {
            None | Some(DurationValue::Ms(0)) => self.settings.subquery_step_ms,
            // A duration expression may evaluate to less than a millisecond.
            Some(step) => positive_ms(step, self.settings)?.max(1),
        };
        Ok(SubqueryWindow {
            range_ms: positive_ms(&subquery.range, self.settings)?,
            step_ms,
            shift: self.shift(&subquery.offset, subquery.at)?,
        })
    }

    pub(super) fn subquery(&mut self, subquery: &Subquery) -> Result<(SubqueryWindow, Plan), QueryError> {
        let window = self.window(subquery)?;
        Ok((window, self.with_buckets(Buckets::InSubquery, |lowering| lowering.plan(&subquery.expr))?))
    }
}
