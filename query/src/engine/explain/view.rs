//! Explains the query of a view. Below each leaf is the text that each source is sent. The sources give no estimates.

use std::collections::VecDeque;
use std::sync::Arc;

use futures::future::BoxFuture;

use super::tree::Tree;
use super::{Explained, Explanation, leaf};
use crate::engine::run::{PlannedQuery, QueryRun};
use crate::engine::view_query::Gathered;
use crate::error::QueryError;
use crate::plan::PlanEstimate;
use crate::view::{Sums, View, ViewPlan};

impl QueryRun<'_> {
    /// Contacts the sources only if `analyze` is set.
    pub(super) fn explain_view(
        &self,
        view: Arc<View>,
        analyze: bool,
    ) -> BoxFuture<'_, Result<Explanation, QueryError>> {
        Box::pin(async move {
            let (view, unlisted) = self.expand_view(view).await?;
            let (times, gathered) = if analyze {
                self.gather(&view).await?
            } else {
                (self.times, self.plan_view(&view, Sums::AtSources).await?)
            };
            let run = self.at_times(times);
            let Gathered { plan, parts, mut warnings, mut infos, memory: _memory } = gathered;
            warnings.extend(unlisted);

            let _turn = self.engine.turn(self.registered, self.tenant).await?;
            let (context, prepared) = run.prepare_view(&view, &plan, parts).await?;
            let _waiting = context.cancel_on_drop();
            if analyze {
                run.view_value(&prepared, &context).await?;
            }

            let sources = sources(&view, &plan);
            let plan = match &prepared {
                PlannedQuery::Rows(rows) => Tree { estimates: VecDeque::new(), sources, analyze }.of(&rows.physical),
                other => Explained { children: sources.concat(), ..leaf(other, PlanEstimate::default(), None) },
            };

            let (own_warnings, own_infos) = context.annotations.render(self.expression.text);
            warnings.extend(own_warnings);
            infos.extend(own_infos);
            Ok(Explanation { plan, warnings, infos })
        })
    }
}

/// Returns the children of each leaf.
fn sources(view: &View, plan: &ViewPlan) -> Vec<Vec<Explained>> {
    let child = |(source, text): (&str, &str)| Explained {
        operator: "Source",
        detail: format!("{source}: {text}"),
        ..Explained::default()
    };
    plan.texts(view).into_iter().map(|texts| texts.into_iter().map(child).collect()).collect()
}
