//! Decides which objects are in effect. It does no IO.
//!
//! Invariants: a record is removed only if a complete list lacks its object. An object that was accepted stays in effect
//! until it is deleted or no longer selected, whatever its later generations and other objects contain.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use pharos_model::TenantId;
use pharos_operator::{Kind, Labels, ObjectId, Quota};
use serde_json::Value;

use super::record::{Record, Records, Verdict};
use super::sources::SourceValues;
use super::translator::{Translated, Translator};
use super::watcher::Seen;

/// The number of objects of a namespace that are translated although they exceed a limit. Later ones are not.
const OVER_LIMIT_MAX: usize = 10;
const REASON_BYTES_MAX: usize = 800;
/// What an object is charged in addition to its size.
const RECORD_BYTES: usize = 1 << 10;
/// The limits of the objects in effect, in bytes.
const ACCEPTED_MAX: Share = Share { all: 32 << 20, untrusted_namespace: 4 << 20 };
/// The limits of the other objects that are listed with their reasons.
const OTHERS_MAX: Share = Share { all: 10_000, untrusted_namespace: 1000 };

struct Share {
    /// The last quarter is reserved for trusted namespaces.
    all: usize,
    untrusted_namespace: usize,
}

#[derive(Default)]
struct Usage {
    all: usize,
    by_namespace: HashMap<String, usize>,
}

/// One pass over all objects.
pub(super) struct Judge<'a> {
    pub translator: &'a mut Translator,
    pub sources: &'a SourceValues,
    /// The `Prometheus` object to adopt.
    pub prometheus: Option<&'a ObjectId>,
    /// Whether the cluster has an `alertmanager.yml`.
    pub notifies: bool,
}

/// What the objects that have been judged so far take up.
#[derive(Default)]
struct Taken {
    quota: Quota,
    bytes: Usage,
    over_limit: HashMap<String, usize>,
    translations: Vec<Arc<Translated>>,
}

impl Judge<'_> {
    /// Returns the new records. While the caller keeps the translations, the next pass need not repeat them.
    pub(super) fn judge(&mut self, seen: &Seen, previous: &Records) -> (Records, Vec<Arc<Translated>>) {
        // Disabling the operator's Prometheus deletes the adopted object, whose settings must outlive it.
        let unseen = previous.objects.keys().filter(|id| seen.may_lack(id) || Some(*id) == self.prometheus);
        let mut all: BTreeMap<ObjectId, Option<&Arc<Value>>> = unseen.map(|id| (id.clone(), None)).collect();
        for (scope, state) in &seen.objects {
            all.extend(state.objects.values().map(|object| (ObjectId::of(scope.kind, object), Some(object))));
        }

        // At a limit, unchanged objects come before updates, and updates before new objects.
        let mut all = Vec::from_iter(all);
        all.sort_by_cached_key(|(id, object)| match previous.objects.get(id).and_then(|it| it.accepted.as_ref()) {
            Some(accepted) => u8::from(object.is_some_and(|object| object != accepted)),
            None => 2,
        });

        let awaited = self.prometheus.filter(|_| self.translator.policy.adopted.is_none());
        let is_complete = previous.is_complete || seen.is_complete() && awaited.is_none();
        let mut records = Records { objects: BTreeMap::new(), summary: seen.summary(), is_complete };
        let mut taken = Taken::default();
        let mut others = Usage::default();
        let mut unlisted = 0;

        for (id, object) in all {
            let old = previous.objects.get(&id);
            let labels = seen.labels_of(&id.namespace).filter(|_| awaited.is_none_or(|awaited| *awaited == id));
            let record = match (object.zip(labels), old) {
                (Some((object, labels)), _) => Arc::new(self.record(&id, object, &labels, old, &mut taken)),
                (None, Some(old)) => {
                    self.keep(old, &mut taken);
                    old.clone()
                }
                (None, None) => continue,
            };

            let is_trusted = self.translator.policy.is_trusted(&id.namespace);
            if record.accepted.is_none() {
                if !others.has_room(&OTHERS_MAX, &id.namespace, is_trusted, 1) {
                    unlisted += 1;
                    continue;
                }
                others.add(&id.namespace, 1);
            }
            records.objects.insert(id, record);
        }

        let warnings = &mut records.summary.warnings;
        warnings.extend(awaited.map(|id| format!("no object is added or changed until {id} has been accepted")));
        warnings.extend((unlisted > 0).then(|| format!("{unlisted} more objects are not in effect, and not listed")));
        records.summary.failing_watches += usize::from(awaited.is_some());
        (records, taken.translations)
    }

    fn record(
        &mut self,
        id: &ObjectId,
        object: &Arc<Value>,
        labels: &Labels,
        old: Option<&Arc<Record>>,
        taken: &mut Taken,
    ) -> Record {
        let policy = &self.translator.policy;
        let tenant = policy.tenant(&id.namespace, labels).map_err(|rejection| rejection.to_string());
        let mut record = Record {
            id: id.clone(),
            uid: object["metadata"]["uid"].as_str().unwrap_or_default().to_owned(),
            generation: object["metadata"]["generation"].as_u64().unwrap_or_default(),
            tenant: tenant.as_ref().map(ToString::to_string).unwrap_or_default(),
            verdict: Verdict::Accepted,
            reason: String::new(),
            accepted: None,
        };

        let selected = match id.kind {
            Kind::Prometheus => Ok(()),
            Kind::AlertmanagerConfig if !self.notifies => {
                Err("notifications are off, because there is no alertmanager.yml".to_owned())
            }
            _ => policy.select(id.kind, object, labels),
        };

        if let Err(reason) = selected {
            (record.verdict, record.reason) = (Verdict::NotSelected, reason);
        } else if let Err(reason) = tenant.and_then(|tenant| self.admit(id, object, &tenant, taken)) {
            (record.verdict, record.reason) = (Verdict::Rejected, reason);
            if let Some(old) = old.filter(|old| old.uid == record.uid && old.accepted.is_some()) {
                record.accepted.clone_from(&old.accepted);
                if record.tenant.is_empty() {
                    record.tenant.clone_from(&old.tenant);
                }
                self.keep(&record, taken);
            }
        } else {
            record.accepted = Some(object.clone());
        }

        record.reason.truncate(record.reason.floor_char_boundary(REASON_BYTES_MAX));
        record
    }

    fn admit(
        &mut self,
        id: &ObjectId,
        object: &Arc<Value>,
        tenant: &TenantId,
        taken: &mut Taken,
    ) -> Result<(), String> {
        if taken.over_limit.get(&id.namespace).is_some_and(|count| *count >= OVER_LIMIT_MAX) {
            return Err(format!("{OVER_LIMIT_MAX} other objects of its namespace already exceed a limit"));
        }

        let translated = self.translator.get(id, object, tenant, self.sources);
        taken.translations.push(translated.clone());
        let policy = &self.translator.policy;
        let bytes = translated.bytes;
        let output = translated.translation.outcome.as_ref().map_err(ToString::to_string)?;
        if id.kind == Kind::Prometheus {
            policy.clone().adopt(object).map_err(|rejection| rejection.to_string())?;
        }

        let is_trusted = policy.is_trusted(&id.namespace);
        let admitted = if taken.bytes.has_room(&ACCEPTED_MAX, &id.namespace, is_trusted, RECORD_BYTES + bytes) {
            taken.quota.admit(policy, &id.namespace, output).map_err(|rejection| rejection.to_string())
        } else {
            Err("the objects of its namespace or of the cluster would exceed their size limit".to_owned())
        };
        admitted.inspect_err(|_| *taken.over_limit.entry(id.namespace.clone()).or_default() += 1)?;
        taken.bytes.add(&id.namespace, RECORD_BYTES + bytes);
        Ok(())
    }

    /// Charges the accepted generation of a record, which stays in effect even beyond a limit.
    fn keep(&mut self, record: &Record, taken: &mut Taken) {
        let (Some(object), Ok(tenant)) = (&record.accepted, TenantId::new(&record.tenant)) else { return };
        let translated = self.translator.get(&record.id, object, &tenant, self.sources);
        if let Ok(output) = &translated.translation.outcome {
            let _ = taken.quota.admit(&self.translator.policy, &record.id.namespace, output);
        }
        taken.bytes.add(&record.id.namespace, RECORD_BYTES + translated.bytes);
        taken.translations.push(translated);
    }
}

impl Usage {
    fn has_room(&self, max: &Share, namespace: &str, is_trusted: bool, amount: usize) -> bool {
        let used = self.by_namespace.get(namespace).copied().unwrap_or(0);
        if is_trusted {
            return self.all + amount <= max.all;
        }
        self.all + amount <= max.all / 4 * 3 && used + amount <= max.untrusted_namespace
    }

    fn add(&mut self, namespace: &str, amount: usize) {
        self.all += amount;
        *self.by_namespace.entry(namespace.to_owned()).or_default() += amount;
    }
}
