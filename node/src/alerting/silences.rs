//! The silences of the whole cluster. Writes go to the metadata group and need a quorum. Reads use this node's replica
//! and do not. The `alerting` crates decide what a request changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use pharos_alertmanager::mute::silence::{
    PostedSilence, Silence, SilenceChange, SilenceError, SilenceLimits, Silences, compile_patterns, mutes_everything,
    pattern_bytes,
};
use pharos_cluster::meta::{
    self, MetaClient, MetaError, SILENCE_BYTES_MAX, SILENCE_WRITES_MAX, SilenceWrite, TenantChange,
};
use pharos_maintenance::open_error::{OpenError, random_bytes};
use pharos_model::{Clock, TenantId};
use pharos_watch::Latest;
use serde::{Deserialize, Serialize};
use tracing::error;

use super::history::HistoryRecorder;

/// Maximum number of attempts at a change while the silences are being modified concurrently.
const ATTEMPTS_MAX: usize = 10;

/// Writes of silences with larger patterns than this are made one at a time on each node. Concurrent writes all see the
/// same total, so they could otherwise exceed its limit by far.
const CONCURRENT_PATTERN_BYTES_MAX: usize = 128 << 10;

/// The reason why a silence was not written.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    #[error(transparent)]
    Refused(#[from] SilenceError),
    #[error("{0}, set by alertmanager_max_silences_count")]
    TenantLimit(SilenceError),
    #[error(transparent)]
    Meta(#[from] MetaError),
    #[error("the silences changed {ATTEMPTS_MAX} times while this change was being applied")]
    Contended,
    #[error(transparent)]
    Id(#[from] OpenError),
}

/// The result of importing silences from another Alertmanager.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ImportedSilences {
    pub silences: usize,
    /// The number of silences that were new, or newer than the version here.
    pub written: usize,
    /// The silences that could not be written, each with the reason.
    pub left_out: Vec<String>,
}

/// A handle for reading and changing the cluster's silences.
#[derive(Debug)]
pub struct ClusterSilences {
    meta: MetaClient,
    clock: Arc<dyn Clock>,
    /// `None` for the silences of the cluster's own Alertmanager.
    tenant: Option<TenantId>,
    limits: SilenceLimits,
    copy: Mutex<(Follower, Silences)>,
    large_write: tokio::sync::Mutex<()>,
    history: Option<HistoryRecorder>,
}

impl ClusterSilences {
    pub fn new(meta: MetaClient, clock: Arc<dyn Clock>, limits: SilenceLimits) -> Self {
        let copy = Mutex::new((Follower::default(), Silences::new(limits)));
        Self { meta, clock, tenant: None, limits, copy, large_write: tokio::sync::Mutex::default(), history: None }
    }

    pub(super) fn of_tenant(self, tenant: Option<TenantId>) -> Self {
        Self { tenant, ..self }
    }

    pub(super) fn with_history(self, history: Option<HistoryRecorder>) -> Self {
        Self { history, ..self }
    }

    /// Calls `look` with the silences that this node currently knows, excluding those past their retention.
    pub fn read<T>(&self, look: impl FnOnce(&Silences) -> T) -> T {
        self.judge(|silences, _| look(silences))
    }

    /// Returns the silences that differ from those of `seen`, by id, and advances `seen`. A deleted one is `None`. Their
    /// patterns are compiled, which may take long.
    pub(super) fn changes_since(&self, seen: &mut Arc<meta::Silences>) -> Vec<(String, Option<Silence>)> {
        let changes: Vec<_> = self.judge(|silences, texts| {
            let before = std::mem::replace(seen, texts.clone());
            texts.changed_since(&before).into_iter().map(|id| (id.to_owned(), silences.get(id).cloned())).collect()
        });
        compile_patterns(changes.iter().filter_map(|(_, silence)| silence.as_ref()), self.clock.now_ms());
        changes
    }

    /// Creates or updates a silence. Returns its id, which may differ from the id of the silence that was to be
    /// updated.
    pub async fn post(&self, posted: PostedSilence) -> Result<String, WriteError> {
        let fresh = uuid(random_bytes()?);
        let _turn = self.turn(pattern_bytes(&posted.matchers)).await;
        self.change(|silences, now| {
            // An earlier attempt succeeded but its response was lost, and the silence has been changed since.
            if silences.get(&fresh).is_some() {
                return Ok((fresh.clone(), Vec::new()));
            }
            let SilenceChange { silence, expired } = silences.post(posted.clone(), now, fresh.clone())?;
            Ok((silence.id.clone(), expired.into_iter().chain([silence]).collect()))
        })
        .await
    }

    /// Expires a silence now. A silence that has already expired is left unchanged.
    pub async fn expire(&self, id: &str) -> Result<(), WriteError> {
        self.change(|silences, now| Ok(((), silences.expire(id, now)?.into_iter().collect()))).await
    }

    /// Imports silences from another Alertmanager unchanged. Silences that are already known or are past their
    /// retention are skipped.
    pub async fn take_over(&self, silences: Vec<Silence>) -> Result<ImportedSilences, WriteError> {
        let mut fit = Vec::new();
        let mut taken = ImportedSilences { silences: silences.len(), ..ImportedSilences::default() };
        for silence in silences {
            match problem(&silence, self.clock.now_ms()) {
                None => fit.push(silence),
                Some(problem) => taken.left_out.push(format!("silence {:?}: {problem}", silence.id)),
            }
        }

        for some in fit.chunks(SILENCE_WRITES_MAX) {
            let _turn = self.turn(some.iter().map(|silence| pattern_bytes(&silence.matchers)).sum()).await;
            let write = |silences: &Silences, now| {
                let lacking: Vec<_> = some.iter().filter(|silence| silences.lacks(silence, now)).cloned().collect();
                silences.check_patterns(&lacking.iter().collect::<Vec<_>>(), now)?;
                self.check_imported_count(silences, &lacking)?;
                Ok((lacking.len(), lacking))
            };
            taken.written += self.change(write).await?;
        }
        Ok(taken)
    }

    /// An operator's import may exceed the limit on the number of silences, but a tenant's may not.
    fn check_imported_count(&self, known: &Silences, imported: &[Silence]) -> Result<(), SilenceError> {
        let added = imported.iter().filter(|silence| known.get(&silence.id).is_none()).count();
        let silences = known.iter().len() + added;
        let limit = self.limits.silences;
        if self.tenant.is_some() && added > 0 && (1..silences).contains(&limit) {
            return Err(SilenceError::TooMany { silences, limit });
        }
        Ok(())
    }

    async fn turn(&self, pattern_bytes: usize) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        if pattern_bytes > CONCURRENT_PATTERN_BYTES_MAX { Some(self.large_write.lock().await) } else { None }
    }

    /// Atomically writes the changes that `decide` derives from the current silences. `decide` is called again if the
    /// silences changed concurrently.
    async fn change<T>(
        &self,
        decide: impl Fn(&Silences, i64) -> Result<(T, Vec<Silence>), SilenceError>,
    ) -> Result<T, WriteError> {
        for _ in 0..ATTEMPTS_MAX {
            self.meta.read_silences().await?;
            let (outcome, writes, changed) = self.judge(|silences, texts| {
                let (outcome, changed) = decide(silences, self.clock.now_ms()).map_err(|error| match error {
                    SilenceError::TooMany { .. } if self.tenant.is_some() => WriteError::TenantLimit(error),
                    other => other.into(),
                })?;

                let write = |silence: &Silence| {
                    let expected = texts.get(&silence.id).map_or(0, |text| text.version);
                    let keep_until_ms = silence.ends_at.saturating_add(self.limits.retention_ms);
                    (silence.id.clone(), SilenceWrite { expected, keep_until_ms, content: silence.to_stored() })
                };
                Ok::<_, WriteError>((outcome, changed.iter().map(write).collect::<BTreeMap<_, _>>(), changed))
            })?;
            if writes.is_empty() {
                return Ok(outcome);
            }

            match self.write(writes).await {
                Ok(()) => {
                    if let Some(history) = &self.history {
                        changed.iter().for_each(|silence| history.silence_written(silence));
                    }
                    // Catch up so that the next request to this node sees the change. The write has succeeded even if
                    // this read fails.
                    let _ = self.meta.read_silences().await;
                    return Ok(outcome);
                }
                Err(meta::SilenceError::Conflict { .. }) => {}
                Err(meta::SilenceError::Meta(error)) => return Err(error.into()),
            }
        }
        Err(WriteError::Contended)
    }

    async fn write(&self, writes: BTreeMap<String, SilenceWrite>) -> Result<(), meta::SilenceError> {
        let forget_before_ms = self.clock.settled_ms();
        let Some(tenant) = &self.tenant else { return self.meta.write_silences(writes, forget_before_ms).await };
        let change = TenantChange::WriteSilences { writes, forget_before_ms };
        self.meta.change_tenant(tenant.as_str(), change, self.clock.now_ms()).await
    }

    fn stored(&self) -> Arc<meta::Silences> {
        let Some(tenant) = &self.tenant else { return self.meta.silences().latest() };
        let configs = self.meta.tenant_configs().latest();
        configs.tenants.get(tenant.as_str()).map(|config| config.silences.clone()).unwrap_or_default()
    }

    fn judge<T>(&self, look: impl FnOnce(&Silences, &Arc<meta::Silences>) -> T) -> T {
        let mut copy = self.copy.lock();
        let texts = self.stored();
        let (follower, silences) = &mut *copy;
        follower.update(silences, &texts);
        let outdated: Vec<String> = silences.outdated(self.clock.now_ms()).map(|silence| silence.id.clone()).collect();
        outdated.iter().for_each(|id| silences.remove(id));
        silences.release_patterns(self.clock.now_ms());
        look(silences, &texts)
    }
}

/// Keeps a set of parsed silences in sync with the metadata, and remembers the state that it applied last.
#[derive(Debug, Default)]
struct Follower {
    read: Arc<meta::Silences>,
}

impl Follower {
    /// Applies the differences between `now` and the state of the previous call.
    fn update(&mut self, silences: &mut Silences, now: &Arc<meta::Silences>) {
        if Arc::ptr_eq(&self.read, now) {
            return;
        }

        for id in now.changed_since(&self.read) {
            let Some(text) = now.get(id) else {
                silences.remove(id);
                continue;
            };
            match Silence::from_stored(id, &text.content) {
                Ok(silence) => silences.put(silence),
                Err(error) => {
                    silences.remove(id);
                    error!(
                        id,
                        error = &error as &dyn std::error::Error,
                        "cannot decode a silence, so it mutes nothing"
                    );
                }
            }
        }

        self.read = now.clone();
    }
}

/// Returns the reason why a silence cannot be imported unchanged, if any.
fn problem(silence: &Silence, now: i64) -> Option<String> {
    let bytes = silence.to_stored().len();
    if !is_uuid(&silence.id) {
        Some("its id is not a UUID".to_owned())
    } else if mutes_everything(&silence.matchers) {
        Some("all of its matchers match the empty string, so it would mute everything".to_owned())
    } else if bytes > SILENCE_BYTES_MAX {
        Some(format!("its size of {bytes} bytes exceeds the limit of {SILENCE_BYTES_MAX}"))
    } else {
        silence.check_patterns(now).err().map(|error| error.to_string())
    }
}

/// Returns whether `id` is a valid silence id.
pub fn is_uuid(id: &str) -> bool {
    let digits = id.bytes().filter(|byte| *byte != b'-');
    digits.clone().count() == 32 && digits.into_iter().all(|byte| byte.is_ascii_hexdigit())
}

/// Formats random bytes as a version 4 UUID.
fn uuid(mut bytes: [u8; 16]) -> String {
    bytes[6] = bytes[6] & 0x0f | 0x40;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    let digits = format!("{:032x}", u128::from_be_bytes(bytes));
    [&digits[..8], &digits[8..12], &digits[12..16], &digits[16..20], &digits[20..]].join("-")
}

#[cfg(test)]
mod tests;
