//! Lookups of labels, series and exemplars in a view, which return the union of its sources. Like a query, a lookup
//! holds no concurrency slot while it waits for a remote source.

use std::sync::Arc;

use futures::future::{BoxFuture, try_join_all};
use http::Method;
use pharos_http_client::SentSecrets;
use pharos_memory::{Account, MemoryKind};
use pharos_model::labels::is_legacy_label_name;
use pharos_model::selector::selector_text;
use pharos_model::{Exemplar, LabelSet, Matcher, ReadScope, StringList, TenantId, TimeRange, TimestampMs};
use pharos_query::engine::Reader;
use pharos_query::view::{Backend, SourceError, SourceScope, View, ViewSource, Views};
use pharos_query::warning::about_lookback;
use pharos_query::{QueryError, Warning, WarningKind};
use pharos_replica::off_thread;
use pharos_replica::outage::Outage;
use tokio::time::Instant;

use super::OpenView;
use super::decoded_size::{LISTED_STRING_BYTES, OBJECT_BYTES};
use super::remote::{Call, HttpSource, seconds};
use super::response;
use crate::{App, IndexRequest};

/// A bound of the range that is further from the epoch than the year 9999 is not sent, because it stands for none.
const SENT_TIME_MAX_MS: u64 = 253_402_300_799_000;

#[derive(Clone, Copy, Debug)]
pub enum LookupKind<'a> {
    Names,
    Values(&'a str),
    Series,
    /// Only the tenants of this cluster serve them.
    Exemplars,
}

#[derive(Clone, Copy, Debug)]
pub struct ViewLookup<'a> {
    pub kind: LookupKind<'a>,
    pub scope: &'a ReadScope,
    /// With no sets, all series are selected.
    pub matcher_sets: &'a [Vec<Matcher>],
    pub range: TimeRange,
    /// The limit for each source, so the union may be longer.
    pub limit: Option<usize>,
    pub allows_partial: bool,
    /// The outage that the lookups in local tenants work around.
    pub outage: Option<&'a Arc<Outage>>,
    pub read_path: &'a str,
}

/// The result of a lookup: label names or values, series, or exemplars.
#[derive(Debug, Default)]
pub struct Found {
    pub strings: Vec<String>,
    pub series: Vec<LabelSet>,
    pub exemplars: Vec<(LabelSet, Vec<Exemplar>)>,
    pub warnings: Vec<Warning>,
}

/// A result, and the account that it is charged to.
type Charged = (Found, Arc<Account>);

/// The part of a lookup that goes to one source.
struct Asked<'a> {
    kind: LookupKind<'a>,
    matcher_sets: Vec<Vec<Matcher>>,
    range: TimeRange,
    limit: Option<usize>,
    read_path: &'a str,
    memory: &'a Account,
}

impl<'a> ViewLookup<'a> {
    /// Returns the sorted result, or `None` if the scope names no view.
    pub fn run(self, app: &'a App) -> BoxFuture<'a, Result<Option<Charged>, QueryError>> {
        Box::pin(async move {
            if app.views.of_scope(self.scope)?.is_none() {
                return Ok(None);
            }
            let views = app.views.current().unwrap_or_default();
            let Some(open) = views.get(self.scope.first().as_str()) else { return Ok(None) };
            open.view.check_defined()?;
            let read_path = open.view.path_after(self.read_path)?;
            let memory = Arc::new(app.memory.account(MemoryKind::Metadata));
            let (view, unlisted) = app.views.expand(Arc::clone(&open.view), self.allows_partial).await?;

            let mut asked = Vec::new();
            for source in &view.sources {
                asked.push(self.ask(app, open, source, &read_path, &memory));
            }
            let lists = try_join_all(asked).await?;
            let mut found = off_thread(move || union(&view, lists)).await?;
            found.warnings.extend(unlisted);
            Ok(Some((found, memory)))
        })
    }

    async fn ask(
        self,
        app: &App,
        open: &OpenView,
        source: &ViewSource,
        read_path: &str,
        memory: &Account,
    ) -> Result<Found, QueryError> {
        let view = &*open.view;
        let enforced = &self.scope.tenants()[0].matchers;
        let matcher_sets = self.sets_of(SourceScope { label: &view.label, source: &source.name, enforced });
        let (Some(matcher_sets), Some(range)) = (matcher_sets, self.scope.range(&view.name, self.range)) else {
            return Ok(Found::default());
        };

        // The view's label has the name of each source that has any matching series.
        let is_own_label = matches!(self.kind, LookupKind::Values(name) if name == view.label);
        let (kind, limit) = if is_own_label { (LookupKind::Names, Some(1)) } else { (self.kind, self.limit) };
        let asked = Asked { kind, matcher_sets, range, limit, read_path, memory };

        let outcome = match &source.backend {
            Backend::Tenant(tenant) => {
                Box::pin(asked.of_tenant(app, tenant, self.outage)).await.map_err(SourceError::from)
            }
            Backend::Remote(_) => asked.of_remote(&open.remotes[&source.name], app).await,
        };
        let mut found = match outcome {
            Ok(found) => found,
            Err(error) => {
                let warning = view.leave_out(&source.name, error, self.allows_partial)?;
                return Ok(Found { warnings: vec![warning], ..Found::default() });
            }
        };

        // The caller notices that its own limit was reached, but not that the source has a lower one.
        if limit.is_some_and(|limit| found.strings.len() + found.series.len() >= limit) {
            found.warnings.retain(|warning| warning.kind != WarningKind::Truncated);
        }
        found.warnings.iter_mut().for_each(|warning| *warning = warning.at_source(&source.name));
        if is_own_label && !found.strings.is_empty() {
            found.strings = vec![source.name.clone()];
        } else if matches!(kind, LookupKind::Names) && !found.strings.is_empty() {
            found.strings.push(view.label.clone());
        }
        Ok(found)
    }

    /// Returns the matcher sets to send to a source, or `None` if all exclude it.
    fn sets_of(self, source: SourceScope<'_>) -> Option<Vec<Vec<Matcher>>> {
        match (self.matcher_sets.is_empty(), source.enforced.is_empty()) {
            (true, true) => Some(Vec::new()),
            (true, false) => source.matchers(&[]).map(|matchers| vec![matchers]),
            (false, _) => {
                let sets: Vec<_> = self.matcher_sets.iter().filter_map(|set| source.matchers(set)).collect();
                (!sets.is_empty()).then_some(sets)
            }
        }
    }
}

impl Asked<'_> {
    async fn of_tenant(&self, app: &App, tenant: &TenantId, outage: Option<&Arc<Outage>>) -> Result<Found, QueryError> {
        let scope = app.node.limit_reads(ReadScope::of(tenant.clone()));
        let index = app.node.scoped(&scope);
        let range = self.range;
        let limit = self.limit.unwrap_or(usize::MAX);
        let request = |memory: Arc<Account>| {
            let tenant = tenant.clone();
            let matcher_sets = self.matcher_sets.clone();
            IndexRequest { tenant, matcher_sets, range, limit, memory, outage: outage.cloned() }
        };

        let mut exemplars = Vec::new();
        let (strings, series) = match self.kind {
            LookupKind::Exemplars => {
                exemplars = app.lookups.run(tenant, |memory| index.exemplars(request(memory))).await?.0;
                (StringList::default(), Vec::new())
            }
            LookupKind::Names => {
                (app.lookups.run(tenant, |memory| index.label_names(request(memory))).await?.0, Vec::new())
            }
            LookupKind::Values(name) => {
                (app.lookups.run(tenant, |memory| index.label_values(name, request(memory))).await?.0, Vec::new())
            }
            LookupKind::Series => {
                (StringList::default(), app.lookups.run(tenant, |memory| index.series(request(memory))).await?.0)
            }
        };

        let label_bytes: usize = series.iter().map(|labels| labels.as_bytes().len()).sum();
        let structure = strings.len() * LISTED_STRING_BYTES + series.len() * OBJECT_BYTES;
        self.memory.try_grow(2 * (strings.memory_bytes() + label_bytes) + structure)?;
        let exemplar_labels =
            exemplars.iter().flat_map(|(series, list)| list.iter().map(|it| &it.labels).chain([series]));
        self.memory.try_grow(exemplar_labels.map(|labels| labels.as_bytes().len() + OBJECT_BYTES).sum())?;

        let all: &[Matcher] = &[];
        let mut warnings = about_lookback(&scope, [(all, range.start_ms)]);
        let reader = if matches!(self.kind, LookupKind::Exemplars) { Reader::Exemplars } else { Reader::Lookup };
        warnings.extend(app.observe_read(&scope, reader, &self.matcher_sets));
        Ok(Found { strings: strings.iter().map(str::to_owned).collect(), series, exemplars, warnings })
    }

    async fn of_remote(&self, source: &HttpSource, app: &App) -> Result<Found, SourceError> {
        let (method, path) = match self.kind {
            LookupKind::Names => (Method::POST, vec!["labels".to_owned()]),
            LookupKind::Values(name) => (Method::GET, vec!["label".to_owned(), escaped(name), "values".to_owned()]),
            LookupKind::Series => (Method::POST, vec!["series".to_owned()]),
            LookupKind::Exemplars => {
                return Err(SourceError::Refused("a view serves only the exemplars of its own cluster".to_owned()));
            }
        };
        let memory = self.memory;
        let charge = move |bytes: usize| memory.try_grow(bytes).map_err(QueryError::from);
        let ends = Instant::now() + app.flags.query_timeout;
        let call = Call {
            method,
            path,
            params: self.params(),
            ends,
            read_path: self.read_path,
            use_start_timestamps: None,
            charge: &charge,
        };
        let decode: fn(&[u8], &SentSecrets) -> Result<Found, SourceError> =
            if matches!(self.kind, LookupKind::Series) { series_in } else { strings_in };
        source.call(&call, decode).await
    }

    fn params(&self) -> Vec<(&'static str, String)> {
        let time =
            |name: &'static str, ms: TimestampMs| (ms.unsigned_abs() <= SENT_TIME_MAX_MS).then(|| (name, seconds(ms)));
        let mut params: Vec<_> = self.matcher_sets.iter().map(|set| ("match[]", selector_text(set))).collect();
        params.extend(time("start", self.range.start_ms));
        params.extend(time("end", self.range.end_ms));
        params.extend(self.limit.map(|limit| ("limit", limit.to_string())));
        params
    }
}

fn strings_in(body: &[u8], secrets: &SentSecrets) -> Result<Found, SourceError> {
    let (strings, warnings) = response::list::<String>(body, secrets)?;
    Ok(Found { strings, warnings, ..Found::default() })
}

fn series_in(body: &[u8], secrets: &SentSecrets) -> Result<Found, SourceError> {
    let (series, warnings) = response::list::<response::Labels>(body, secrets)?;
    Ok(Found { series: series.into_iter().map(|labels| labels.0).collect(), warnings, ..Found::default() })
}

/// Returns a label name as a path segment, in Prometheus' "values" escaping.
fn escaped(name: &str) -> String {
    if is_legacy_label_name(name) {
        return name.to_owned();
    }
    let escape = |c: char| if c.is_ascii_alphanumeric() { c.to_string() } else { format!("_{:x}_", u32::from(c)) };
    format!("U__{}", name.chars().map(escape).collect::<String>())
}

/// `lists` has the result of each source.
fn union(view: &View, lists: Vec<Found>) -> Result<Found, QueryError> {
    let mut all = Found::default();
    for (source, found) in view.sources.iter().zip(lists) {
        let scope = SourceScope { label: &view.label, source: &source.name, enforced: &[] };
        let shown = |labels: &LabelSet| scope.labels(labels).map_err(|error| view.failure(&source.name, error));
        for labels in &found.series {
            all.series.push(shown(labels)?);
        }
        for (labels, exemplars) in found.exemplars {
            all.exemplars.push((shown(&labels)?, exemplars));
        }
        all.strings.extend(found.strings);
        all.warnings.extend(found.warnings);
    }
    all.strings.sort_unstable();
    all.strings.dedup();
    all.series.sort_unstable();
    all.series.dedup();
    all.exemplars.sort_by(|(one, _), (other, _)| one.cmp(other));
    Ok(all)
}
