//! Plans a query of a view: the requests to each source, and the plan that is evaluated on their responses.

use std::sync::Arc;

use pharos_model::{Matcher, TenantId, TimeRange};
use pharos_promql::Expr;

use super::View;
use super::scope::SourceScope;
use super::split::{LeafKind, Split, Sums, leaf_index, split};
use crate::error::QueryError;
use crate::exec::{raw_request, request_of};
use crate::functions::Grid;
use crate::lower::{Lowered, Settings, lower, resolve_times};
use crate::plan::{Op, Plan, Query, Scan};

/// Maximum number of steps in one request, which is the limit of the Prometheus API.
const REQUEST_STEPS_MAX: usize = 11_000;
/// Maximum number of requests that one query sends to one source.
const REQUESTS_MAX: usize = 256;

#[derive(Debug)]
pub(crate) struct ViewPlan {
    /// Its leaves are [`Op::Sources`]. The result of a [`Query::Raw`] is the only fetch.
    pub lowered: Lowered,
    pub(super) fetches: Vec<Fetch>,
    /// The requests to each source, in the order of the view. A source without requests is not contacted.
    pub requests: Vec<Vec<Request>>,
}

/// A leaf at its evaluation times.
#[derive(Debug)]
pub(super) struct Fetch {
    pub expr: Expr,
    pub kind: LeafKind,
    pub grid: Grid,
}

#[derive(Debug)]
pub(crate) struct Request {
    /// The position of the fetch that the response belongs to, or `None` for a probe, whose result must be empty.
    pub fetch: Option<usize>,
    pub text: Arc<str>,
    pub grid: Grid,
}

impl ViewPlan {
    /// `enforced` has the matchers of the caller's grant, and `grid` the query's evaluation times.
    pub(crate) fn new(
        view: &View,
        tree: &Expr,
        enforced: &[Matcher],
        settings: &Settings,
        grid: Grid,
        sums: Sums,
    ) -> Result<Self, QueryError> {
        let mut whole = lower(tree, settings)?;
        let tree = resolve_times(tree, settings)?;
        let reads = reads(&mut whole.query, grid, &view.name)?;
        let (lowered, fetches) = match whole.query {
            Query::Raw { .. } => (whole, vec![Fetch { expr: tree, kind: LeafKind::Exact, grid }]),
            _ => bind_leaves(&split(tree, &view.label, sums)?, settings, grid)?,
        };

        let mut requests = Vec::new();
        for source in &view.sources {
            let scope = SourceScope { label: &view.label, source: &source.name, enforced };
            requests.push(requests_of(scope, &fetches, &reads)?);
        }
        Ok(Self { lowered, fetches, requests })
    }

    /// Returns the name of each source that is asked for a fetch, with its query, for all fetches.
    pub(crate) fn texts<'a>(&'a self, view: &'a View) -> Vec<Vec<(&'a str, &'a str)>> {
        let mut texts = vec![Vec::new(); self.fetches.len()];
        for (source, requests) in view.sources.iter().zip(&self.requests) {
            for request in requests {
                let sent = (source.name.as_str(), &*request.text);
                if let Some(fetch) = request.fetch.filter(|fetch| texts[*fetch].last() != Some(&sent)) {
                    texts[fetch].push(sent);
                }
            }
        }
        texts
    }
}

/// Returns the matchers and the time range of each selector.
fn reads(query: &mut Query, grid: Grid, tenant: &TenantId) -> Result<Vec<(Vec<Matcher>, TimeRange)>, QueryError> {
    let mut requests = Vec::new();
    if let Query::Raw { selector, range, .. } = query {
        requests.push(raw_request(selector, *range, grid.start_ms, tenant));
    }
    visit_query(query, grid, &mut |scan, grid| {
        requests.push(request_of(scan, &grid, tenant));
        Ok(None)
    })?;
    Ok(requests.into_iter().map(|request| (request.matchers, request.range)).collect())
}

/// Lowers a split tree, and replaces the selectors of its leaves. Equal leaves at equal times share a fetch.
fn bind_leaves(split: &Split, settings: &Settings, grid: Grid) -> Result<(Lowered, Vec<Fetch>), QueryError> {
    let mut lowered = lower(&split.tree, settings)?;
    let mut fetches: Vec<Fetch> = Vec::new();
    visit_query(&mut lowered.query, grid, &mut |scan, grid| {
        let leaf = &split.leaves[leaf_index(&scan.selector.matchers)];
        let is_same = |known: &Fetch| known.grid == grid && known.kind == leaf.kind && known.expr == leaf.expr;
        let index = fetches.iter().position(is_same).unwrap_or(fetches.len());
        if index == fetches.len() {
            check_count(index + 1)?;
            fetches.push(Fetch { expr: leaf.expr.clone(), kind: leaf.kind, grid });
        }
        Ok(Some(Op::Sources { index, filter: leaf.filter.clone() }))
    })?;
    Ok((lowered, fetches))
}

fn requests_of(
    scope: SourceScope<'_>,
    fetches: &[Fetch],
    reads: &[(Vec<Matcher>, TimeRange)],
) -> Result<Vec<Request>, QueryError> {
    let mut requests = Vec::new();
    for (index, Fetch { expr, grid, .. }) in fetches.iter().enumerate() {
        let Some(text) = scope.text(expr).map(Arc::<str>::from) else { continue };
        for first in (0..grid.n).step_by(REQUEST_STEPS_MAX) {
            check_count(requests.len() + 1)?;
            let grid = Grid { start_ms: grid.at(first), n: REQUEST_STEPS_MAX.min(grid.n - first), ..*grid };
            requests.push(Request { fetch: Some(index), text: Arc::clone(&text), grid });
        }
    }

    if !requests.is_empty() {
        let (probes, at_ms) = scope.probes(reads);
        let probe = |text: String| Request { fetch: None, text: text.into(), grid: Grid::instant(at_ms) };
        requests.extend(probes.into_iter().map(probe));
    }

    check_count(requests.len())?;
    Ok(requests)
}

fn check_count(requests: usize) -> Result<(), QueryError> {
    if requests <= REQUESTS_MAX {
        return Ok(());
    }
    Err(QueryError::Execution(format!(
        "the query needs more than {REQUESTS_MAX} requests to a source: use fewer selectors, or subqueries with fewer steps"
    )))
}

/// Gets a scan with its evaluation times, and may return an operator to replace it.
type Visit<'a> = dyn FnMut(&Scan, Grid) -> Result<Option<Op>, QueryError> + 'a;

/// Visits the scans that are evaluated at some step, on the grids that [`crate::exec::logical::bind`] gives them.
fn visit_query(query: &mut Query, grid: Grid, visit: &mut Visit<'_>) -> Result<(), QueryError> {
    match query {
        Query::Rows(plan) => visit_plan(plan, grid, visit),
        Query::Subquery { window, inner } => visit_plan(inner, window.grid(&grid).ok_or_else(too_many_steps)?, visit),
        Query::Raw { .. } | Query::Text(_) => Ok(()),
    }
}

fn visit_plan(plan: &mut Plan, grid: Grid, visit: &mut Visit<'_>) -> Result<(), QueryError> {
    let of_first_input = match &plan.op {
        Op::RangeOverSubquery { window, .. } => window.grid(&grid).ok_or_else(too_many_steps)?,
        _ => grid,
    };
    if grid.n == 0 || of_first_input.n == 0 {
        return Ok(());
    }
    if let Op::Scan(scan) = &plan.op
        && let Some(op) = visit(scan, grid)?
    {
        plan.op = op;
    }
    for (at, input) in plan.inputs.iter_mut().enumerate() {
        visit_plan(input, if at == 0 { of_first_input } else { grid }, visit)?;
    }
    Ok(())
}

fn too_many_steps() -> QueryError {
    QueryError::TooManySamples { phase: "query execution" }
}
