//! Compares the targets and the rules that are in effect.

use serde_json::Value;

use super::refusal::Unanswered;
use super::report::Findings;
use super::side::Sides;
use super::stores::{self, Stores};
use crate::fields::{items, text};
use crate::inventory::{self, Inventory};

pub(super) async fn targets(sides: &Sides, found: &mut Findings) -> Result<(), Unanswered> {
    let [old, new] = sides.get("targets?state=active").await?;
    Stores::read(&sides.old).await?.note_senders("targets", found);
    for repeated in inventory::repeated_scrapes(&new, &old) {
        found.differ(repeated, "Remove one of the jobs, or sums will count the target twice.");
    }
    let remedy = "Give Pharos the same scrape_configs, with the files and the credentials of their discovery.";
    compare(&inventory::targets(&old), &inventory::targets(&new), &["scrapeInterval", "scrapeTimeout"], remedy, found);
    Ok(())
}

pub(super) async fn rules(sides: &Sides, found: &mut Findings) -> Result<(), Unanswered> {
    let [mut old, new] = sides.get("rules").await?;
    let stores = Stores::read(&sides.old).await?;
    stores.note_senders("rules", found);
    let unlabelled = stores.align_rules(&mut old, &new);
    let remedy = "Copy the rule files, check that rule_files matches them, and reload Pharos.";
    let schedule = |group: &Value| ["interval", "limit"].map(|field| group[field].as_f64().unwrap_or_default());
    for group in items(&old["groups"]) {
        // The paths of the files differ, and several files may have a group of this name.
        let ours =
            Vec::from_iter(items(&new["groups"]).iter().filter(|ours| ours["name"] == group["name"]).map(schedule));
        let theirs = schedule(group);
        if let Some(ours) = ours.first().filter(|_| !ours.contains(&theirs)) {
            let name = text(&group["name"]);
            let text = format!(
                "the interval and limit of group {name} are {ours:?} in Pharos, but {theirs:?} in the old system"
            );
            found.differ(text, "Give Pharos the same group and the same evaluation_interval.");
        }
    }
    compare(
        &inventory::rules(&old),
        &inventory::rules(&new),
        &["duration", "keepFiringFor", "annotations"],
        remedy,
        found,
    );
    stores::name_lost_labels(&sides.new, &unlabelled, found).await
}

fn compare(old: &Inventory<'_>, new: &Inventory<'_>, fields: &[&str], remedy: &'static str, found: &mut Findings) {
    for (name, old) in old {
        let Some(new) = new.get(name) else {
            found.differ(format!("only in the old system: {name}"), remedy);
            continue;
        };
        let differs = |field: &&str| match (old[*field].as_f64(), new[*field].as_f64()) {
            (Some(old), new) => old != new.unwrap_or_default(),
            _ => !old[*field].is_null() && old[*field] != new[*field],
        };
        let contrast =
            |field: &str| format!("{name}: {field} is {} in Pharos, but {} in the old system", new[field], old[field]);
        if let Some(field) = fields.iter().copied().find(differs) {
            found.differ(contrast(field), remedy);
        } else if old["health"] == "unknown" || new["health"] == "unknown" {
            found.not_checked.push(format!("{name}: it has not run on both sides yet"));
        } else {
            let error = format!("{}{}", text(&new["lastError"]), text(&old["lastError"]));
            let difference = differs(&"health").then(|| format!("{}: {error}", contrast("health")));
            found.count(difference, "Remove the cause of the error, such as a firewall, a missing file or a limit.");
        }
    }
    found
        .notes
        .extend(new.keys().filter(|name| !old.contains_key(*name)).map(|name| format!("only in Pharos: {name}")));
}
