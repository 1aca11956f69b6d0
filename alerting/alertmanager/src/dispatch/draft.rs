//! Begins the attempt for a large group without occupying the dispatcher. The alerts are read in pieces, and the caller
//! decides on them while the dispatcher handles other events.
//!
//! Invariant: a decision is used only if its claim, its log entry and its configuration are still current. An alert that
//! changes after it has been read is like one that changes while the notification is on its way.

use std::ops::Bound;
use std::sync::Arc;

use pharos_model::LabelSet;

use super::group::Inputs;
use super::{ActiveConfig, Attempt, Command, Context, Dispatcher};
use crate::deliver::claim::Claim;
use crate::deliver::decide::Decision;
use crate::deliver::notification_log::LogKey;

/// A copy of what the decision for an attempt reads.
#[derive(Debug)]
pub(crate) struct Draft {
    claim: Claim,
    active_config: Arc<ActiveConfig>,
    inputs: Inputs,
    /// The end of the last piece that has been read.
    after: Option<LabelSet>,
}

impl Draft {
    /// Returns the number of alerts that have been read.
    pub(crate) fn alerts(&self) -> usize {
        self.inputs.alerts.len()
    }

    /// Decides on the alerts, and frees them.
    pub(crate) fn decide(&mut self) -> Decision {
        let decision = self.inputs.decide();
        self.inputs.alerts = Vec::new();
        decision
    }
}

impl Dispatcher {
    /// Starts a draft, which the caller must pass to [`Self::gather`] and then to [`Self::begin_drafted`]. Returns `None`
    /// if [`Self::begin`] is quick enough.
    pub(crate) fn draft(&mut self, key: &LogKey, ctx: &Context) -> Option<Draft> {
        let (claim, number) = self.pending_claim(key)?;
        if !self.groups.get(&self.pipelines[key].group)?.needs_pieces() {
            return None;
        }

        let inputs = self.inputs(key, number, ctx.as_of())?;
        self.pipelines.get_mut(key)?.is_drafting = true;
        Some(Draft { claim, active_config: self.active_config.clone(), inputs, after: None })
    }

    /// Reads the next piece of the group into the draft, and returns whether that was the last.
    pub(crate) fn gather(&self, key: &LogKey, draft: &mut Draft, ctx: &Context) -> bool {
        let Some(pipeline) = self.pipelines.get(key).filter(|it| self.groups.contains_key(&it.group)) else {
            return true;
        };

        let span = self.piece(&pipeline.group, draft.after.take(), ctx.now);
        draft.inputs.alerts.extend(self.group_alerts(&pipeline.group, &span, ctx.as_of()));
        let Bound::Included(last) = span.1 else { return true };
        draft.after = Some(last);
        false
    }

    /// Like [`Self::begin`], with the decision of a draft. If the draft is outdated, it decides again in one piece, so
    /// that no series of changes can hold back the notification.
    pub(crate) fn begin_drafted(
        &mut self,
        key: &LogKey,
        draft: &Draft,
        decision: Decision,
        ctx: &Context,
    ) -> (Vec<Command>, Option<Attempt>) {
        let was_drafting = self.pipelines.get_mut(key).is_some_and(|it| std::mem::take(&mut it.is_drafting));
        let is_current = was_drafting
            && self.pending_claim(key).is_some_and(|(claim, _)| claim == draft.claim)
            && self.log.get(key).map(Arc::as_ptr) == draft.inputs.last.as_ref().map(Arc::as_ptr)
            && Arc::ptr_eq(&self.active_config, &draft.active_config);
        if is_current { self.begin_with(key, draft.claim, decision, ctx) } else { self.begin(key, ctx) }
    }
}
