//! The boundary between rule evaluation and notification.
//!
//! Rule evaluation (`pharos-rules`) hands its alerts to a [`notifier::Notifier`]. There are two implementations:
//! [`remote_alertmanagers`] posts the alerts to external Alertmanagers, as Prometheus does, and `pharos-alertmanager`
//! is the built-in Alertmanager. Rule evaluation and the Alertmanager do not depend on each other.

pub mod annotations;
pub mod budget;
pub mod labels_json;
pub mod notifier;
pub mod remote_alertmanagers;
