//! Compares the states of alerts, their receivers and the silences, and then the [configurations](routing).

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::{TimestampMs, redact};
use serde_json::Value;

use super::refusal::Unanswered;
use super::report::Findings;
use super::routing;
use super::side::{Side, Sides};
use super::stores::Stores;
use crate::client::Transport;
use crate::fields::{items, text};
use crate::inventory::labels;
use crate::table::time;
use crate::time_flag::absolute_ms;

/// How to reach the old Alertmanager. Without a URL, the old system is asked for one.
#[derive(Debug)]
pub(super) struct OldAlertmanager {
    pub url: Option<String>,
    pub transport: Transport,
}

pub(super) async fn states(sides: &Sides, found: &mut Findings) -> Result<(), Unanswered> {
    let [old, mut new] = sides.get("alerts").await?;
    Stores::read(&sides.old).await?.align_alerts(&old, &mut new);
    let [old, new] = [&old, &new].map(|data| by_labels(items(&data["alerts"])));
    for name in BTreeSet::from_iter(old.keys().chain(new.keys())) {
        let [old, new] = [&old, &new].map(|all| all.get(name).map_or("inactive", |alert| text(&alert["state"])));
        let contrast = format!("the alert {name} is {new} in Pharos, but {old} in the old system");
        match (old, new) {
            _ if old == new => found.equal += 1,
            ("firing", "pending") => {
                found.differ(contrast, "Wait until its `for` has passed, or a switch would resolve it.")
            }
            ("firing", _) | (_, "firing") => found
                .differ(contrast, "Compare again after the next evaluation, and then check its rule and its series."),
            _ => found.notes.push(contrast),
        }
    }
    Ok(())
}

pub(super) async fn notifications(sides: &Sides, old: OldAlertmanager, found: &mut Findings) -> Result<(), Unanswered> {
    let urls = match old.url {
        Some(url) => vec![url],
        None => match alertmanagers(&sides.old).await {
            // Thanos Query and Mimir lack the route.
            Err(Unanswered::Unsupported(_)) => Vec::new(),
            listed => listed?,
        },
    };
    let unknown =
        || Unanswered::Unsupported("the old system lists no Alertmanager: pass --alertmanager.url".to_owned());
    let url = urls.first().ok_or_else(unknown)?;
    if sides.new.get("status/notifications").await?["configured"] != true {
        let ours = if sides.new.has_tenant_alerting { Vec::new() } else { alertmanagers(&sides.new).await? };
        for url in &urls {
            let url = redact::url(url.trim_end_matches('/'));
            let is_used = ours.iter().any(|ours| redact::url(ours) == url);
            let text = (!is_used).then(|| format!("Pharos has no receivers, and does not send alerts to {url}"));
            found.count(text, "Give Pharos or its tenant an alertmanager.yml, or copy the section alerting.");
        }
        found.coverage.push("only that Pharos uses the same Alertmanagers, as it has no receivers".to_owned());
        return Ok(());
    }
    if urls.len() > 1 {
        let first = redact::url(url);
        found
            .not_checked
            .push(format!("the Alertmanagers other than {first}: if they differ, pass --alertmanager.url"));
    }
    let old = Side { client: sides.old.client.redirected(url, old.transport), ..sides.old };
    compare_silences(&old.list("silences").await?, &sides.new.list("silences").await?, found);
    compare_routing(&old.list("alerts").await?, &sides.new.list("alerts").await?, found);
    let outcome = routing::compare(&old, &sides.new, found).await;
    found.record("the routes and receivers", outcome);
    Ok(())
}

async fn alertmanagers(side: &Side) -> Result<Vec<String>, Unanswered> {
    let base = |one: &Value| Some(text(&one["url"]).rsplit_once("/api/")?.0.to_owned());
    Ok(items(&side.get("alertmanagers").await?["activeAlertmanagers"]).iter().filter_map(base).collect())
}

fn by_labels(alerts: &[Value]) -> BTreeMap<String, &Value> {
    alerts.iter().map(|alert| (labels(&alert["labels"]), alert)).collect()
}

fn is_muted(alert: &Value) -> bool {
    ["silencedBy", "inhibitedBy"].into_iter().any(|by| !items(&alert["status"][by]).is_empty())
}

fn compare_routing(old: &[Value], new: &[Value], found: &mut Findings) {
    let routing = |alert: &Value| {
        let receivers = BTreeSet::from_iter(items(&alert["receivers"]).iter().map(|receiver| text(&receiver["name"])));
        format!("{} {}", if is_muted(alert) { "muted for" } else { "sent to" }, Vec::from_iter(receivers).join(" and "))
    };
    let mut new = by_labels(new);
    for (name, old) in by_labels(old) {
        let Some(new) = new.remove(&name) else {
            let remedy = "If it fires in Pharos, compare alert_relabel_configs. If it has another sender, point that at Pharos too.";
            found.differ(format!("only the old Alertmanager has the alert {name}"), remedy);
            continue;
        };
        let [old, new] = [old, new].map(routing);
        let text = (old != new).then(|| format!("the alert {name} is {new} in Pharos, but {old} in the old system"));
        found.count(text, "Give Pharos the same alertmanager.yml and the same silences.");
    }
    for (name, alert) in new {
        let text = format!("only in Pharos: the alert {name} is {}", routing(alert));
        if is_muted(alert) {
            found.notes.push(text);
        } else {
            found.differ(
                text,
                "Compare alert_relabel_configs, remove its cause or silence it, or the switch will send it.",
            );
        }
    }
}

fn compare_silences(old: &[Value], new: &[Value], found: &mut Findings) {
    let mut new = ends_of_silences(new);
    for (name, old_ms) in ends_of_silences(old) {
        let text = match new.remove(&name) {
            None => Some(format!("Pharos lacks the {name}")),
            Some(new_ms) if new_ms / 1000 == old_ms / 1000 => None,
            Some(new_ms) => Some(format!(
                "the {name} ends at {} in Pharos, but at {} in the old system",
                time(new_ms),
                time(old_ms)
            )),
        };
        found.count(
            text,
            "Post the old Alertmanager's /api/v2/silences to /api/v2/silences/import, or use `pharos silence import`.",
        );
    }
    for name in new.into_keys() {
        found.differ(format!("only Pharos has the {name}"), "End it with `pharos silence expire`, unless you want it.");
    }
}

/// Identifies silences by their matchers, because a copy may have another ID.
fn ends_of_silences(silences: &[Value]) -> BTreeMap<String, TimestampMs> {
    let matcher = |matcher: &Value| {
        let operator = match (matcher["isEqual"] != false, matcher["isRegex"] == true) {
            (true, false) => "=",
            (true, true) => "=~",
            (false, false) => "!=",
            (false, true) => "!~",
        };
        format!("{}{operator}{}", text(&matcher["name"]), matcher["value"])
    };
    let mut ends = BTreeMap::<String, TimestampMs>::new();
    for silence in silences.iter().filter(|silence| silence["status"]["state"] != "expired") {
        let matchers = Vec::from_iter(BTreeSet::from_iter(items(&silence["matchers"]).iter().map(matcher))).join(", ");
        let end_ms = ends.entry(format!("{} silence {{{matchers}}}", text(&silence["status"]["state"]))).or_default();
        *end_ms = absolute_ms(text(&silence["endsAt"])).unwrap_or_default().max(*end_ms);
    }
    ends
}
