//! The types that all other crates share: label sets, samples, histograms, matchers, time and tenants.
//!
//! This crate does no IO and uses no async runtime. A type belongs here if two other crates exchange it.

pub mod labels;
pub mod matcher;
pub mod regex;
pub mod selector;

pub mod histogram;
pub mod metadata;
pub mod sample;
pub mod vector;

pub mod binary;
pub mod byte_size;
pub mod causes;
pub mod duration;
pub mod escapes;
pub mod go_duration;
pub mod number;
pub mod periods;
pub mod redact;
pub mod time;

pub mod backoff;
pub mod clock;
pub mod feature;
pub mod fixed_bound;
pub mod grouped;
pub mod layout;
pub mod metrics;
pub mod node_id;
pub mod opaque;
pub mod partition;
pub mod record_kind;
pub mod schedule;
pub mod scope;
pub mod string_list;
pub mod summary;
pub mod supervisor;
pub mod tenant;
pub mod tenant_pattern;
pub mod text;

pub use clock::Clock;
pub use feature::Feature;
pub use grouped::Grouped;
pub use histogram::{CounterResetHint, FloatHistogram};
pub use labels::{Label, LabelSet, LabelSetBuilder, LabelsError};
pub use layout::{Layout, SeriesFilter, SpreadTarget};
pub use matcher::{MatchOp, Matcher};
pub use metadata::{Exemplar, Metadata, MetricType};
pub use node_id::NodeId;
pub use opaque::Opaque;
pub use partition::PartitionId;
pub use periods::Periods;
pub use record_kind::{RecordKind, ResponseKind};
pub use sample::Sample;
pub use schedule::{Era, Layouts, Schedule};
pub use scope::{ReadScope, TenantScope};
pub use string_list::StringList;
pub use supervisor::Supervisor;
pub use tenant::{TenantId, TenantIdError};
pub use tenant_pattern::TenantPattern;
pub use time::{BlockSpan, TimeRange, TimestampMs};
