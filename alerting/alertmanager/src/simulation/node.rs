//! A node of the simulation, and its configuration.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use pharos_http_client::firewall::Firewall;
use pharos_model::LabelSet;

use super::plan::{Disk, Plan};
use super::rules::{RULE_GROUPS, rule_group};
use super::{EVALUATION_INTERVAL, GROUP_INTERVAL, GROUP_WAIT, Ms, REPEAT_INTERVAL};
use crate::alerts::store::Limits;
use crate::config::Config;
use crate::deliver::NodeId;
use crate::deliver::notification_log::LogKey;
use crate::dispatch::{ActiveConfig, Context, Dispatcher, GroupId, LogKeyParts, Options, Record};
use crate::matcher::Grammar;
use crate::send::testing::test_context;
use crate::untrusted;

/// The configured receivers. The route leads to one of them at a time.
pub(super) const RECEIVERS: [&str; 2] = ["team", "other"];

#[derive(Debug)]
pub(super) struct Node {
    pub dispatcher: Dispatcher,
    /// The offset of the node's clock from the simulated time.
    pub clock: Ms,
    pub disk: Vec<Record>,
    /// The time until which the node is paused.
    pub paused_until: Ms,
}

/// Returns the log key for a receiver and a group.
pub(super) fn key(receiver: usize, group: usize) -> LogKey {
    let group = GroupId {
        route: "{}".into(),
        duplicates_before: 0,
        labels: LabelSet::from_pairs([("group", &*group.to_string())]),
        receiver: RECEIVERS[receiver].into(),
    };
    LogKeyParts { group, kind: "webhook".to_owned(), index: 0 }.key()
}

/// Builds the configuration of `node`, which routes all alerts to `receiver`.
pub(super) fn active_config(plan: &Plan, node: NodeId, receiver: usize, version: u64) -> Arc<ActiveConfig> {
    let [team, other] = RECEIVERS;
    let url = if plan.foreign_node == Some(node) { "http://localhost/foreign" } else { "http://localhost" };
    let text = format!(
        "route: {{receiver: {}, group_by: [group], group_wait: {GROUP_WAIT}ms, group_interval: {GROUP_INTERVAL}ms, \
         repeat_interval: {REPEAT_INTERVAL}ms}}\n\
         inhibit_rules: [{{source_matchers: [role=source], target_matchers: [role=target], equal: [group]}}]\n\
         receivers:\n\
         - {{name: {team}, webhook_configs: [{{url: \"{url}\"}}]}}\n\
         - {{name: {other}, webhook_configs: [{{url: \"{url}\"}}]}}\n",
        RECEIVERS[receiver]
    );
    if plan.is_of_tenant {
        let upload = serde_json::json!({"alertmanager_config": text}).to_string();
        let firewall = Firewall { blocks_private_addresses: true, blocked_networks: Default::default() };
        let loaded = untrusted::load(&Default::default(), &upload, Grammar::Either, &test_context().options, firewall);
        return ActiveConfig::new(loaded.expect("the upload is valid").config, version);
    }
    ActiveConfig::new(Config::parse(&text, Path::new(""), Grammar::Either).expect("it is right"), version)
}

impl Node {
    pub(super) fn new(
        id: NodeId,
        clock: Ms,
        disk: Vec<Record>,
        active_config: Arc<ActiveConfig>,
        ctx: &Context,
    ) -> Self {
        let options = Options {
            settle_timeout: Duration::from_millis(2 * EVALUATION_INTERVAL as u64),
            retention_ms: 120 * 3_600_000,
            alerts: Limits::default(),
            external_url: "http://localhost".into(),
        };
        let mut dispatcher = Dispatcher::new(id, options, active_config, disk.clone(), ctx);
        // Use a long interval, so that no node raises `RuleGroupNotEvaluated`.
        let interval = Duration::from_secs(24 * 3600);
        dispatcher.set_rule_groups(&(0..RULE_GROUPS).map(|group| (rule_group(group), interval)).collect(), ctx);
        Self { dispatcher, clock, disk, paused_until: 0 }
    }

    /// Writes the unsaved records to the simulated disk.
    pub(super) fn save(&mut self) {
        self.disk.extend(self.dispatcher.unsaved());
    }

    /// Returns the records that the node finds when it restarts. `age`, from 0 to 1, is the fraction that a rolled-back
    /// disk keeps.
    pub(super) fn into_disk(mut self, disk: Disk, age: f64) -> Vec<Record> {
        match disk {
            Disk::Intact => {}
            Disk::Old => self.disk.truncate((self.disk.len() as f64 * age) as usize),
            Disk::Lost => self.disk.clear(),
        }
        self.disk
    }
}
