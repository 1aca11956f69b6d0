//! The data about a message that templates and webhooks receive.

use std::cmp::Ordering;
use std::sync::Arc;

use pharos_model::{LabelSet, TimestampMs};
use pharos_template::time::{Time, Zone};
use pharos_template::value::Value;
use pharos_template::value::collection::{List, ListKind, Set, Shape, Struct};

use crate::alerts::{Alert, UtcOffsets};
use crate::message::{Message, Reason};
use crate::rfc3339::offset_at;

static DATA: Shape = Shape { type_name: "*template.Data", fields: DATA_FIELDS, hidden: " true" };
/// The shape of data that was read from JSON, in which route labels are still unrendered templates.
pub(super) static READ_DATA: Shape = Shape { type_name: "template.Data", fields: DATA_FIELDS, hidden: " false" };
const DATA_FIELDS: &[(&str, &str)] = &[
    ("Receiver", "receiver"),
    ("Status", "status"),
    ("Alerts", "alerts"),
    ("NotificationReason", "notification_reason"),
    ("GroupLabels", "groupLabels"),
    ("CommonLabels", "commonLabels"),
    ("CommonAnnotations", "commonAnnotations"),
    ("RouteLabels", "routeLabels"),
    ("ExternalURL", "externalURL"),
];

pub(super) static ALERT: Shape = Shape {
    type_name: "template.Alert",
    fields: &[
        ("Status", "status"),
        ("Labels", "labels"),
        ("Annotations", "annotations"),
        ("StartsAt", "startsAt"),
        ("EndsAt", "endsAt"),
        ("GeneratorURL", "generatorURL"),
        ("Fingerprint", "fingerprint"),
    ],
    hidden: "",
};

/// An alert of the message, with its end time if it is resolved.
pub(super) type TemplateAlert<'a> = (&'a Alert, Option<TimestampMs>);

/// Returns the message's alerts in display order.
pub(super) fn alerts(message: &Message) -> Vec<TemplateAlert<'_>> {
    let firing = message.firing.iter().map(|alert| (&**alert, None));
    let resolved = message.resolved.iter().map(|alert| (&**alert, Some(alert.end.at().unwrap_or(message.now))));
    let mut alerts: Vec<_> = firing.chain(resolved).collect();
    in_order(&mut alerts, |(alert, _)| &alert.labels);
    alerts
}

/// Sorts by `job`, then by `instance`, with missing labels last, and then by all labels.
pub(crate) fn in_order<T: Copy>(all: &mut [T], labels: impl Fn(&T) -> &LabelSet) {
    // Look the two labels up once for each set, instead of in every comparison.
    let value =
        |labels: &LabelSet, name| labels.get(name).map_or((true, String::new()), |value| (false, value.to_owned()));
    let mut keyed: Vec<_> =
        all.iter().map(|it| ((value(labels(it), "job"), value(labels(it), "instance")), *it)).collect();
    keyed.sort_by(|(one_key, one), (other_key, other)| {
        one_key.cmp(other_key).then_with(|| before(labels(one), labels(other)))
    });
    all.iter_mut().zip(keyed).for_each(|(slot, (_, it))| *slot = it);
}

/// Compares label sets by their number of labels, and then by the first label in which they differ.
pub(crate) fn before(one: &LabelSet, other: &LabelSet) -> Ordering {
    one.len().cmp(&other.len()).then_with(|| {
        let differing = one.iter().zip(other).find(|(one, other)| one != other);
        differing.map_or(Ordering::Equal, |(one, other)| {
            // The set that lacks the smaller name sorts first.
            other.name.cmp(one.name).then_with(|| one.value.cmp(other.value))
        })
    })
}

/// Builds the template data for a message. `route_labels` must already be rendered.
pub(super) fn of(message: &Message, alerts: &[TemplateAlert<'_>], route_labels: Set) -> Value {
    with_reason(message, alerts, route_labels, reason(message.reason))
}

/// Builds the data for rendering route labels. It has the unrendered route labels, and `unknown` as the notification
/// reason.
pub(super) fn before_reason(message: &Message) -> Value {
    with_reason(message, &alerts(message), (*message.route_labels).clone(), "unknown")
}

fn with_reason(message: &Message, alerts: &[TemplateAlert<'_>], route_labels: Set, reason: &str) -> Value {
    let is_firing = alerts.iter().any(|(_, ended)| ended.is_none());
    let common = |pairs: Vec<(&str, &str)>| {
        Value::Set(Arc::new(pairs.into_iter().map(|(name, text)| (name.to_owned(), text.to_owned())).collect()))
    };

    Value::Struct(Arc::new(Struct {
        shape: &DATA,
        values: vec![
            Value::text(escape_regex(&message.receiver)),
            Value::text(status(is_firing)),
            Value::List(List::new(ListKind::Alerts, alerts.iter().map(alert))),
            Value::text(reason),
            Value::Set(Arc::new(set(&message.group_labels))),
            common(common_labels(alerts)),
            common(common_annotations(alerts)),
            Value::Set(Arc::new(route_labels)),
            Value::Text(Arc::clone(&message.external_url)),
        ],
    }))
}

pub(super) fn starts_at(alert: &Alert) -> Time {
    time(alert.starts_at, alert.offsets.start_minutes)
}

pub(super) fn ends_at(alert: &Alert, ended: Option<TimestampMs>) -> Time {
    ended.map_or_else(Time::zero, |at| time(at, alert.offsets.end_minutes))
}

fn time(at: TimestampMs, offset_minutes: i16) -> Time {
    if offset_minutes == UtcOffsets::LOCAL {
        return Time { zone: Zone::Local, ..Time::from_milliseconds(at) };
    }
    match offset_at(at, offset_minutes).local_minus_utc() {
        0 => Time::from_milliseconds(at),
        seconds => Time { zone: Zone::Offset { seconds, name: None }, ..Time::from_milliseconds(at) },
    }
}

fn alert((alert, ended): &TemplateAlert<'_>) -> Value {
    Value::Struct(Arc::new(Struct {
        shape: &ALERT,
        values: vec![
            Value::text(status(ended.is_none())),
            Value::Set(Arc::new(set(&alert.labels))),
            Value::Set(Arc::new(alert.annotations.to_map())),
            Value::Time(starts_at(alert)),
            Value::Time(ends_at(alert, *ended)),
            Value::Text(alert.generator_url.clone()),
            Value::text(fingerprint(&alert.labels)),
        ],
    }))
}

/// Escapes the regular expression metacharacters in `text`. Links to the Alertmanager's web UI need the receiver name
/// in this form.
pub(super) fn escape_regex(text: &str) -> String {
    let escaped = |c: char| if r"\.+*?()|[]{}^$".contains(c) { vec!['\\', c] } else { vec![c] };
    text.chars().flat_map(escaped).collect()
}

pub(super) fn status(is_firing: bool) -> &'static str {
    if is_firing { "firing" } else { "resolved" }
}

pub(super) fn reason(reason: Reason) -> &'static str {
    match reason {
        Reason::First => "first notification",
        Reason::NewAlerts => "new alerts added",
        Reason::SomeResolved => "some alerts resolved",
        Reason::AllResolved => "all alerts resolved",
        Reason::Repeat => "repeat interval elapsed",
    }
}

fn set(labels: &LabelSet) -> Set {
    labels.iter().map(|label| (label.name.to_owned(), label.value.to_owned())).collect()
}

/// Returns the labels that have the same value in all alerts.
pub(super) fn common_labels<'a>(alerts: &[TemplateAlert<'a>]) -> Vec<(&'a str, &'a str)> {
    let Some(((first, _), others)) = alerts.split_first() else { return Vec::new() };
    let labels = first.labels.iter().map(|label| (label.name, label.value));
    common(labels, others, |alert, name| alert.labels.get(name))
}

pub(super) fn common_annotations<'a>(alerts: &[TemplateAlert<'a>]) -> Vec<(&'a str, &'a str)> {
    let Some(((first, _), others)) = alerts.split_first() else { return Vec::new() };
    common(first.annotations.iter(), others, |alert, name| alert.annotations.get(name))
}

/// Returns the pairs of `first` that all other alerts share. A missing name counts as an empty value.
fn common<'a>(
    first: impl Iterator<Item = (&'a str, &'a str)>,
    others: &[TemplateAlert<'a>],
    text: impl Fn(&'a Alert, &str) -> Option<&'a str>,
) -> Vec<(&'a str, &'a str)> {
    first.filter(|(name, value)| others.iter().all(|&(alert, _)| text(alert, name).unwrap_or("") == *value)).collect()
}

/// Returns the fingerprint by which the Alertmanager's API and links identify an alert. It is FNV-1a over the sorted
/// names and values, each followed by the byte 255.
pub fn fingerprint(labels: &LabelSet) -> String {
    let texts = labels.iter().flat_map(|label| [label.name, label.value]);
    let bytes = texts.flat_map(|text| text.bytes().chain([0xff]));
    let hash = bytes
        .fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3));
    format!("{hash:016x}")
}
