//! Decides with which peers a notification is shared: only with those that have the same settings for its receiver.
//!
//! A log key has only the receiver's name, and another node may send elsewhere under that name. Messages about a key
//! therefore carry a digest of the sender's settings, and a node uses neither the log entries nor the leases of a
//! *foreign* peer, whose digest differs. The log itself has no digests, so editing a receiver repeats no notification.

use super::{Command, Context, Dispatcher, LogKeyParts, PeerMessage};
use crate::deliver::NodeId;
use crate::deliver::claim::LeaseMessage;
use crate::deliver::lease::Event;
use crate::deliver::notification_log::LogKey;

impl Dispatcher {
    /// Returns the digest of this node's settings for the receiver of `key`.
    pub(super) fn settings_of(&self, key: &LogKey) -> u64 {
        match self.pipelines.get(key) {
            Some(pipeline) => self.active_config.settings(&pipeline.group.receiver),
            None => LogKeyParts::of(key).map_or(0, |parts| self.active_config.settings(&parts.group.receiver)),
        }
    }

    /// Returns whether a peer that has sent these `settings` is foreign. Nodes of release 0.3.0 send none.
    pub(super) fn is_foreign(&self, key: &LogKey, settings: Option<u64>) -> bool {
        settings.is_some_and(|settings| settings != self.settings_of(key))
    }

    /// Handles a lease message of a foreign peer, so that neither node waits for the other.
    pub(super) fn receive_foreign(
        &mut self,
        from: NodeId,
        key: &LogKey,
        message: LeaseMessage,
        ctx: &Context,
        commands: &mut Vec<Command>,
    ) {
        if let LeaseMessage::Request(claim) | LeaseMessage::Notified(claim) = message {
            // The peer reads only the digest of this response, and does not respond to it.
            let message = LeaseMessage::Grant(claim);
            let settings = Some(self.settings_of(key));
            let message = PeerMessage::Lease { key: key.clone(), message, entry: None, schedule: None, settings };
            commands.push(Command::Send { to: from, message });
        }

        if let Some(pipeline) = self.pipelines.get_mut(key) {
            pipeline.foreign_peers.insert(from);
            self.handle(key, Event::Tick, ctx, commands);
        }
    }
}
