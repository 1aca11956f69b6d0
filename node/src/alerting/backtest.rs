//! Replays alerting rules over a tenant's history, and passes their alerts through a dry run of its Alertmanager.

mod gate;
mod notifications;
mod report;
mod warnings;

use std::sync::Arc;
use std::time::Duration;

use futures::future::LocalBoxFuture;
use pharos_alertmanager::alertmanager::DryRun;
use pharos_memory::{Account, MemoryKind};
use pharos_model::tenant::ANONYMOUS;
use pharos_model::{ReadScope, TenantId, TimeRange};
use pharos_query::engine::QueryOrigin;
use pharos_query::{QueryOptions, Resolution};
use pharos_rules::configured_group::ConfiguredGroup;
use pharos_rules::group::Rule;
use pharos_rules::replay::{Coverage, Plan, Replay, ReplayError, Request};

pub use self::gate::BacktestGate;
use self::notifications::Notifications;
pub use self::report::Report;
use super::replay::{ClusterHistory, ReplayRefused, StoredGaps, check_limits, context, loaded_groups, on_own_thread};
use crate::App;

const MINUTES_MAX: u64 = 10;

#[derive(Debug)]
pub struct Backtest {
    pub tenant: TenantId,
    pub origin: Arc<QueryOrigin>,
    pub groups: Vec<Arc<ConfiguredGroup>>,
    /// Restricts the backtest to the alerting rules of this group, or with this name, and to the rules that they read.
    pub group: Option<String>,
    pub rule: Option<String>,
    pub range: TimeRange,
    /// Maximum length of each list in the report.
    pub limit: usize,
}

impl Backtest {
    /// Returns the encoded report, and the account that it is charged to. Dropping the future cancels the backtest.
    pub async fn run(
        self,
        app: &Arc<App>,
        encode: fn(&Report) -> Vec<u8>,
    ) -> Result<(Vec<u8>, Account), ReplayRefused> {
        let mut permit = app.backtests.enter(&self.tenant).map_err(ReplayRefused::Busy)?;
        let work = move |app: Arc<App>| async move {
            let memory = app.memory.account(MemoryKind::Query);
            let report = tokio::time::timeout(Duration::from_secs(60 * MINUTES_MAX), self.replay(&app, &memory)).await;
            let report = report.unwrap_or(Err(ReplayRefused::Timeout { minutes: MINUTES_MAX }));
            permit.set_outcome(&report);
            report.map(|report| (encode(&report), memory))
        };
        on_own_thread(app, work).await?
    }

    fn replay<'a>(&'a self, app: &'a App, memory: &'a Account) -> LocalBoxFuture<'a, Result<Report, ReplayRefused>> {
        Box::pin(async move {
            // The caller need not be allowed to read those tenants, and its own series would give a wrong result.
            let (groups, federated): (Vec<_>, Vec<_>) =
                self.groups.iter().cloned().partition(|it| it.group.source_tenants.is_empty());
            if federated.iter().any(|it| it.group.rules.iter().any(|rule| self.selects(it, rule))) {
                return Err(ReplayRefused::Invalid("a group with source_tenants cannot be backtested".to_owned()));
            }
            let scope = app.node.limit_reads(ReadScope::of(self.tenant.clone()));
            // Hidden samples would look like an outage.
            if scope.oldest_ms.values().any(|oldest_ms| self.range.start_ms < *oldest_ms) {
                return Err(ReplayRefused::Invalid(
                    "the range begins before the tenant's max_query_lookback".to_owned(),
                ));
            }
            let options = QueryOptions {
                scope: Some(scope),
                origin: Some(self.origin.clone()),
                resolution: Resolution::RawFirst,
                ..QueryOptions::default()
            };
            let history = ClusterHistory::new(app, self.tenant.clone(), options);
            let mut other_groups = loaded_groups(app, &self.tenant).await?;
            other_groups.retain(|other| !self.has_file_of(other) && other.group.source_tenants.is_empty());
            let request = Request { groups, other_groups, range: self.range, overlap_ms: 0 };
            let plan = Plan::new(&request, |group, rule| self.selects(group, rule), &history)
                .map_err(ReplayRefused::Invalid)?;
            check_limits(app, &self.tenant, &plan)?;

            let mut report = Report::new(&plan, self.limit);
            let mut notifications =
                self.dry_run(app).await?.map(|dry_run| Notifications::new(dry_run, plan.rules.len()));
            let mut replay = Replay::new(&plan, context(app, &self.tenant, &history));
            let mut coverage = Coverage::new(&plan);
            while let Some(slice) = replay.next_slice().await? {
                coverage.add(&slice);
                slice.changes.iter().try_for_each(|change| report.add_change(change, memory))?;
                if let Some(notifications) = &mut notifications {
                    notifications.run(&slice, &mut report, memory).await?;
                }
            }
            report.set_counts(replay.counts());
            if plan.rules.is_empty() {
                report.warnings.push("there are no alerting rules".to_owned());
            } else if notifications.is_none() {
                report.warnings.push("notifications are not shown, because no Alertmanager is configured".to_owned());
            }
            let mut gaps = StoredGaps::read(app, &self.tenant).await?;
            gaps.add_outages(app, &plan, &history).await?;
            let incomplete = gaps.incomplete_slots(&plan, self.range.start_ms);
            report.warnings.extend(warnings::about_gaps(&plan, &incomplete.periods(&plan, self.range)));
            report.warnings.extend(warnings::about_data(&plan, &coverage.missing_data(&history).await?));
            report.warnings.extend(warnings::about_templates(&plan, replay.counts()));
            let others = plan.rules.iter().filter(|planned| !self.has_file_of(&planned.group));
            report.warnings.extend(warnings::about_other_files(others));
            report.warnings.extend(plan.warning().into_iter().chain(history.warnings()));
            Ok(report)
        })
    }

    pub fn selects(&self, group: &ConfiguredGroup, rule: &Rule) -> bool {
        matches!(rule, Rule::Alerting(_))
            && self.group.as_ref().is_none_or(|name| *name == group.group.name)
            && self.rule.as_ref().is_none_or(|name| name == rule.name())
    }

    fn has_file_of(&self, group: &ConfiguredGroup) -> bool {
        self.groups.iter().any(|own| own.file_key == group.file_key)
    }

    async fn dry_run(&self, app: &App) -> Result<Option<DryRun>, ReplayError> {
        let instance = if self.tenant.as_str() == ANONYMOUS {
            app.alertmanager.instance()
        } else {
            app.tenants.alertmanager(&self.tenant).await.map_err(ReplayError::Unavailable)?
        };
        Ok(instance.map(|instance| instance.alertmanager.dry_run(self.range.start_ms)))
    }
}
