//! The binary encoding of records. `docs/format/alert-state.md` describes the layout.

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_model::RecordKind;
use pharos_model::binary::{Malformed, Reader, put_prefixed, put_signed, put_varint};

use super::super::alert::{Alert, AlertState, RestoredAlert};
use super::{Change, GroupKey, Part, Record, RecordId, RuleIdentity};

const RULES: u8 = 1;
const RULE: u8 = 2;
const ALERT: u8 = 3;
const ALERT_FORGOTTEN: u8 = 4;
const RESTORED: u8 = 5;
const NOT_RESTORED: u8 = 6;
const WRITTEN: u8 = 7;
const ENDED: u8 = 8;
const UNLISTED: u8 = 9;
const LISTED: u8 = 10;
const STALE_SERIES: u8 = 11;
const NOT_STALE_SERIES: u8 = 12;
const ORPHAN: u8 = 13;
const ORPHAN_FORGOTTEN: u8 = 14;
const FORGOTTEN: u8 = 15;

/// Flags for the optional times that follow an alert's `active_at`.
const HAS_FIRED: u8 = 1;
const KEEPS_FIRING: u8 = 2;
const IS_RESOLVED: u8 = 4;

/// A record with the key of its group, as a command in the Raft log.
#[derive(Clone, Debug, PartialEq)]
pub struct Command {
    pub group: GroupKey,
    pub record: Record,
}

impl Command {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![RecordKind::RuleState as u8];
        self.group.put(&mut out);
        match self.record.before {
            None => put_varint(&mut out, 0),
            Some(RecordId { slot, number }) => {
                put_varint(&mut out, number);
                put_signed(&mut out, slot);
            }
        }

        put_signed(&mut out, self.record.slot);
        out.push(match self.record.part {
            Part::Whole => 0,
            Part::First => 1,
            Part::Middle => 2,
            Part::Last => 3,
        });

        self.record.changes.iter().for_each(|change| change.put(&mut out));
        out
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        if reader.u8("kind")? != RecordKind::RuleState as u8 {
            return Err(Malformed("kind"));
        }

        let group = GroupKey::read(&mut reader)?;
        let before = match reader.varint("record before")? {
            0 => None,
            number => Some(RecordId { number, slot: reader.signed("slot before")? }),
        };
        // The number of this record, which is one higher, must not overflow.
        if before.is_some_and(|before| before.number == u64::MAX) {
            return Err(Malformed("record before"));
        }

        let slot = reader.signed("slot")?;
        let part = match reader.u8("part")? {
            0 => Part::Whole,
            1 => Part::First,
            2 => Part::Middle,
            3 => Part::Last,
            _ => return Err(Malformed("part")),
        };
        Ok(Self { group, record: Record { before, slot, part, changes: Change::read_all(&mut reader)? } })
    }
}

impl GroupKey {
    pub(in super::super) fn put(&self, out: &mut Vec<u8>) {
        [&self.tenant, &self.file, &self.name].into_iter().for_each(|text| put_prefixed(out, text.as_bytes()));
    }

    pub(in super::super) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            tenant: reader.prefixed_str("tenant")?.to_owned(),
            file: reader.prefixed_str("rule file")?.to_owned(),
            name: reader.prefixed_str("group")?.to_owned(),
        })
    }
}

impl Change {
    /// Returns the encoded size of the change.
    pub(in super::super) fn bytes(&self) -> usize {
        let mut out = Vec::new();
        self.put(&mut out);
        out.len()
    }

    pub(in super::super) fn put(&self, out: &mut Vec<u8>) {
        let put_rule = |out: &mut Vec<u8>, tag: u8, rule: &usize| {
            out.push(tag);
            put_varint(out, *rule as u64);
        };

        match self {
            Self::Rules => out.push(RULES),
            Self::Rule { identity, from } => {
                put_rule(out, RULE, &from.map_or(0, |from| from + 1));
                put_identity(out, identity);
            }
            Self::Alert { rule, labels, alert } => {
                put_rule(out, if alert.is_some() { ALERT } else { ALERT_FORGOTTEN }, rule);
                put_prefixed(out, labels.as_bytes());
                alert.iter().for_each(|alert| put_alert(out, alert));
            }
            Self::RestoredAlert { rule, labels, alert } => {
                put_rule(out, if alert.is_some() { RESTORED } else { NOT_RESTORED }, rule);
                put_prefixed(out, labels.as_bytes());
                if let Some(RestoredAlert { active_at, until }) = alert {
                    put_signed(out, *active_at);
                    put_signed(out, *until);
                }
            }
            Self::Written { rule, series } => {
                put_rule(out, WRITTEN, rule);
                put_prefixed(out, series.as_bytes());
            }
            Self::Ended { rule, series } => {
                put_rule(out, ENDED, rule);
                put_prefixed(out, series.as_bytes());
            }
            Self::Unlisted { rule, is_unlisted } => put_rule(out, if *is_unlisted { UNLISTED } else { LISTED }, rule),
            Self::StaleSeries { series, is_stale_series } => {
                out.push(if *is_stale_series { STALE_SERIES } else { NOT_STALE_SERIES });
                put_prefixed(out, series.as_bytes());
            }
            Self::Orphan { expression, labels, alert } => {
                out.push(if alert.is_some() { ORPHAN } else { ORPHAN_FORGOTTEN });
                put_prefixed(out, expression.as_bytes());
                put_prefixed(out, labels.as_bytes());
                alert.iter().for_each(|alert| put_alert(out, alert));
            }
            Self::Forgotten => out.push(FORGOTTEN),
        }
    }

    /// Decodes changes until the end of the input.
    pub(in super::super) fn read_all(reader: &mut Reader<'_>) -> Result<Vec<Self>, Malformed> {
        let mut changes = Vec::new();
        while !reader.is_empty() {
            changes.push(Self::read(reader)?);
        }
        Ok(changes)
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        const RULE_POSITION: &str = "rule of a change";
        const SERIES: &str = "series";
        const LABELS: &str = "labels of an alert";
        const EXPRESSION: &str = "expression of a former rule";

        let change = match reader.u8("change")? {
            RULES => Self::Rules,
            RULE => Self::Rule { from: reader.size(RULE_POSITION)?.checked_sub(1), identity: read_identity(reader)? },
            ALERT => Self::Alert {
                rule: reader.size(RULE_POSITION)?,
                labels: reader.labels(LABELS)?,
                alert: Some(read_alert(reader)?),
            },
            ALERT_FORGOTTEN => {
                Self::Alert { rule: reader.size(RULE_POSITION)?, labels: reader.labels(LABELS)?, alert: None }
            }
            RESTORED => Self::RestoredAlert {
                rule: reader.size(RULE_POSITION)?,
                labels: reader.labels(LABELS)?,
                alert: Some(RestoredAlert { active_at: reader.signed(LABELS)?, until: reader.signed(LABELS)? }),
            },
            NOT_RESTORED => {
                Self::RestoredAlert { rule: reader.size(RULE_POSITION)?, labels: reader.labels(LABELS)?, alert: None }
            }
            WRITTEN => Self::Written { rule: reader.size(RULE_POSITION)?, series: reader.labels(SERIES)? },
            ENDED => Self::Ended { rule: reader.size(RULE_POSITION)?, series: reader.labels(SERIES)? },
            UNLISTED => Self::Unlisted { rule: reader.size(RULE_POSITION)?, is_unlisted: true },
            LISTED => Self::Unlisted { rule: reader.size(RULE_POSITION)?, is_unlisted: false },
            STALE_SERIES => Self::StaleSeries { series: reader.labels(SERIES)?, is_stale_series: true },
            NOT_STALE_SERIES => Self::StaleSeries { series: reader.labels(SERIES)?, is_stale_series: false },
            ORPHAN => Self::Orphan {
                expression: reader.prefixed_str(EXPRESSION)?.to_owned(),
                labels: reader.labels(LABELS)?,
                alert: Some(read_alert(reader)?),
            },
            ORPHAN_FORGOTTEN => Self::Orphan {
                expression: reader.prefixed_str(EXPRESSION)?.to_owned(),
                labels: reader.labels(LABELS)?,
                alert: None,
            },
            FORGOTTEN => Self::Forgotten,
            _ => return Err(Malformed("kind of a change")),
        };
        Ok(change)
    }
}

fn put_identity(out: &mut Vec<u8>, RuleIdentity { is_alerting, name, expression, labels }: &RuleIdentity) {
    out.push(u8::from(*is_alerting));
    put_prefixed(out, name.as_bytes());
    put_prefixed(out, expression.as_bytes());
    put_texts(out, labels);
}

fn read_identity(reader: &mut Reader<'_>) -> Result<RuleIdentity, Malformed> {
    const FIELD: &str = "rule";
    let is_alerting = match reader.u8(FIELD)? {
        0 => false,
        1 => true,
        _ => return Err(Malformed(FIELD)),
    };
    let name = reader.prefixed_str(FIELD)?.to_owned();
    let expression = reader.prefixed_str(FIELD)?.to_owned();
    Ok(RuleIdentity { is_alerting, name, expression, labels: read_texts(reader, FIELD)? })
}

fn put_alert(out: &mut Vec<u8>, alert: &Alert) {
    out.push(match alert.state {
        AlertState::Inactive => 0,
        AlertState::Pending => 1,
        AlertState::Firing => 2,
    });
    let times =
        [(HAS_FIRED, alert.fired_at), (KEEPS_FIRING, alert.keep_firing_since), (IS_RESOLVED, alert.resolved_at)];
    out.push(times.iter().filter(|(_, time)| time.is_some()).map(|(bit, _)| bit).sum());
    put_signed(out, alert.active_at);
    times.into_iter().filter_map(|(_, time)| time).for_each(|time| put_signed(out, time));
    out.extend_from_slice(&alert.value.to_le_bytes());
    put_texts(out, &BTreeMap::from_iter(alert.annotations.iter()));
}

fn read_alert(reader: &mut Reader<'_>) -> Result<Arc<Alert>, Malformed> {
    const FIELD: &str = "alert";
    let state = match reader.u8(FIELD)? {
        0 => AlertState::Inactive,
        1 => AlertState::Pending,
        2 => AlertState::Firing,
        _ => return Err(Malformed(FIELD)),
    };
    let times = reader.u8(FIELD)?;
    if times > HAS_FIRED | KEEPS_FIRING | IS_RESOLVED {
        return Err(Malformed(FIELD));
    }
    let active_at = reader.signed(FIELD)?;
    let mut time = |bit: u8| (times & bit > 0).then(|| reader.signed(FIELD)).transpose();
    let fired_at = time(HAS_FIRED)?;
    let keep_firing_since = time(KEEPS_FIRING)?;
    let resolved_at = time(IS_RESOLVED)?;
    let value = reader.f64(FIELD)?;
    let annotations = (&read_texts(reader, FIELD)?).into();
    Ok(Arc::new(Alert { state, annotations, value, active_at, fired_at, keep_firing_since, resolved_at }))
}

fn put_texts(out: &mut Vec<u8>, texts: &BTreeMap<impl AsRef<str>, impl AsRef<str>>) {
    put_varint(out, texts.len() as u64);
    for (name, value) in texts {
        put_prefixed(out, name.as_ref().as_bytes());
        put_prefixed(out, value.as_ref().as_bytes());
    }
}

fn read_texts(reader: &mut Reader<'_>, field: &'static str) -> Result<BTreeMap<String, String>, Malformed> {
    let count = reader.size(field)?;
    let mut text = || reader.prefixed_str(field).map(str::to_owned);
    (0..count).map(|_| Ok((text()?, text()?))).collect()
}
