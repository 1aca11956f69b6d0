//! Idempotency keys, with which receivers detect duplicate notifications.

use std::fmt::Write as _;

use twox_hash::XxHash3_64;

use super::Message;

/// Returns a key that is the same for all attempts of a flush that send the same alerts. The alerts are part of the key
/// because one may be resolved between two attempts, and the receiver must not discard the second attempt as a
/// duplicate.
pub(super) fn key(message: &Message) -> String {
    let flush: String = message.idempotency_key.chars().filter(|c| c.is_ascii_alphanumeric() || *c == '-').collect();
    format!("{flush}-{}", alerts_digest(message))
}

/// Returns a hash of the alerts in a message and of their states.
pub(super) fn alerts_digest(message: &Message) -> String {
    let mut sent = String::new();
    for (state, alerts) in [("firing", &message.firing), ("resolved", &message.resolved)] {
        for alert in alerts {
            let _ = writeln!(sent, "{state} {} {}", alert.starts_at, alert.labels);
        }
    }
    format!("{:016x}", XxHash3_64::oneshot(sent.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::send::testing::message;

    #[test]
    fn only_equal_notifications_have_the_same_key() {
        let mut later = message(1);
        later.now += 1000;
        assert_eq!(key(&message(1)), key(&later));
        assert_ne!(key(&message(1)), key(&message(2)), "an alert has ended");
        later.idempotency_key = "<other>".to_owned();
        assert!(key(&later).starts_with("other-"));
    }
}
