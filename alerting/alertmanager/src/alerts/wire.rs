//! JSON encoding of alerts, for peer messages and the disk. For compatibility, fields may only be added.

pub use pharos_alerting::labels_json as labels;
