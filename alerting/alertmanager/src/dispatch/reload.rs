//! What a changed configuration means for receivers that believe that alerts fire.

use std::collections::BTreeMap;

use super::{ActiveConfig, Dispatcher, LogKeyParts};
use crate::config::Integration;

impl Dispatcher {
    /// What people should know of a configuration before it takes the place of the one in force.
    pub fn warnings_for(&self, next: &ActiveConfig) -> Vec<String> {
        let mut notified: BTreeMap<(String, String, usize), usize> = BTreeMap::new();
        for (key, entry) in self.log.since(0).filter(|(_, entry)| !entry.notified.is_empty()) {
            let Some(LogKeyParts { group, kind, index }) = LogKeyParts::of(key) else { continue };
            *notified.entry((group.receiver.to_string(), kind, index)).or_default() += entry.notified.len();
        }
        let warning = |((receiver, kind, index), alerts): ((String, String, usize), usize)| {
            let now = configured(&self.active_config, &receiver, &kind, index)?;
            let name = format!("{kind}[{index}] of receiver {receiver:?}");
            // Integrations are told apart by their position in the list.
            let mut positions = next.integrations(&receiver).iter().filter(|it| it.kind == kind).map(|it| it.index);
            let moved = positions.find(|at| configured(next, &receiver, &kind, *at) == Some(now));
            match (moved, next.integration(&receiver, &kind, index)) {
                (Some(at), _) if at == index => None,
                (Some(at), Some(_)) => Some(format!(
                    "{name} is {kind}[{at}] now, and {alerts} alerts fire that it was told of: that counts for the one at its old position. New ones belong below the others"
                )),
                (_, None) => Some(format!(
                    "{name} is removed while {alerts} alerts fire that it was told of: it will not hear of their end"
                )),
                // Its configuration was changed.
                (None, Some(_)) => None,
            }
        };
        notified.into_iter().filter_map(warning).collect()
    }
}

fn configured<'a>(
    active_config: &'a ActiveConfig,
    receiver: &str,
    kind: &str,
    index: usize,
) -> Option<&'a Integration> {
    let place = active_config.integration(receiver, kind, index)?.position;
    active_config.config.receivers.iter().find(|it| it.name == receiver)?.integrations.get(place)
}
