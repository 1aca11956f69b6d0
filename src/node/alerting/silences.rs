//! Silences of the whole cluster: written to the metadata group, which needs a majority, and read from this node's copy of it, which
//! does not. What a request changes is judged in `alerting`.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use pharos_alertmanager::mute::silence::{
    PostedSilence, Silence, SilenceChange, SilenceError, SilenceLimits, Silences, mutes_everything,
};
use pharos_cluster::meta::{self, MetaClient, MetaError, SILENCE_BYTES_MAX, SILENCE_WRITES_MAX, SilenceWrite};
use pharos_model::Clock;
use serde::{Deserialize, Serialize};
use tracing::error;

use crate::node::OpenError;

use crate::node::random_bytes;

/// How often a request is judged anew because the silences changed meanwhile.
const ATTEMPTS_MAX: usize = 10;

/// Why no silence was written.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    #[error(transparent)]
    Refused(#[from] SilenceError),
    #[error(transparent)]
    Meta(#[from] MetaError),
    #[error("the silences changed {ATTEMPTS_MAX} times while this change was made")]
    Contended,
    #[error(transparent)]
    Id(#[from] OpenError),
}

/// What became of silences of another Alertmanager.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ImportedSilences {
    pub silences: usize,
    /// New ones, and those that were changed there later than here.
    pub written: usize,
    /// Which cannot be written, and why.
    pub left_out: Vec<String>,
}

/// Reads and changes them.
#[derive(Debug)]
pub struct ClusterSilences {
    meta: MetaClient,
    clock: Arc<dyn Clock>,
    retention_ms: i64,
    copy: Mutex<(Follower, Silences)>,
}

impl ClusterSilences {
    pub fn new(meta: MetaClient, clock: Arc<dyn Clock>, limits: SilenceLimits) -> Self {
        let copy = Mutex::new((Follower::default(), Silences::new(limits)));
        Self { meta, clock, retention_ms: limits.retention_ms, copy }
    }

    /// Looks at them as this node knows them now, without those that are not shown any more.
    pub fn read<T>(&self, look: impl FnOnce(&Silences) -> T) -> T {
        self.judge(|silences, _| look(silences))
    }

    /// Creates a silence or changes one. Returns its id, which may be another than the one that was to be changed.
    pub async fn post(&self, posted: PostedSilence) -> Result<String, WriteError> {
        let fresh = uuid(random_bytes()?);
        self.change(|silences, now| {
            // Written already, by an attempt whose answer was lost; and somebody has changed it since.
            if silences.get(&fresh).is_some() {
                return Ok((fresh.clone(), Vec::new()));
            }
            let SilenceChange { silence, expired } = silences.post(posted.clone(), now, fresh.clone())?;
            Ok((silence.id.clone(), expired.into_iter().chain([silence]).collect()))
        })
        .await
    }

    /// Ends a silence now; one that has ended stays as it is.
    pub async fn expire(&self, id: &str) -> Result<(), WriteError> {
        self.change(|silences, now| Ok(((), silences.expire(id, now)?.into_iter().collect()))).await
    }

    /// Writes silences of another Alertmanager as they are. What is known already, or need not be shown any more, changes nothing.
    pub async fn take_over(&self, silences: Vec<Silence>) -> Result<ImportedSilences, WriteError> {
        let (mut fit, mut taken) =
            (Vec::new(), ImportedSilences { silences: silences.len(), ..ImportedSilences::default() });
        for silence in silences {
            match problem(&silence) {
                None => fit.push(silence),
                Some(problem) => taken.left_out.push(format!("silence {:?}: {problem}", silence.id)),
            }
        }
        for some in fit.chunks(SILENCE_WRITES_MAX) {
            let write = |silences: &Silences, now| {
                let lacking: Vec<_> = some.iter().filter(|silence| silences.lacks(silence, now)).cloned().collect();
                Ok((lacking.len(), lacking))
            };
            taken.written += self.change(write).await?;
        }
        Ok(taken)
    }

    /// Writes what `decide` makes of the silences that there are, all of it or nothing. It is asked again if they changed meanwhile.
    async fn change<T>(
        &self,
        decide: impl Fn(&Silences, i64) -> Result<(T, Vec<Silence>), SilenceError>,
    ) -> Result<T, WriteError> {
        for _ in 0..ATTEMPTS_MAX {
            self.meta.read_silences().await?;
            let (outcome, writes) = self.judge(|silences, texts| {
                let (outcome, changed) = decide(silences, self.clock.now_ms())?;
                let write = |silence: Silence| {
                    let expected = texts.get(&silence.id).map_or(0, |text| text.version);
                    let keep_until_ms = silence.ends_at.saturating_add(self.retention_ms);
                    (silence.id.clone(), SilenceWrite { expected, keep_until_ms, content: silence.to_stored() })
                };
                Ok::<_, SilenceError>((outcome, changed.into_iter().map(write).collect::<BTreeMap<_, _>>()))
            })?;
            if writes.is_empty() {
                return Ok(outcome);
            }
            match self.meta.write_silences(writes, self.clock.settled_ms()).await {
                Ok(()) => {
                    // Who asks this node next is to see it. It is written, whatever this says.
                    let _ = self.meta.read_silences().await;
                    return Ok(outcome);
                }
                Err(meta::SilenceError::Conflict { .. }) => {}
                Err(meta::SilenceError::Meta(error)) => return Err(error.into()),
            }
        }
        Err(WriteError::Contended)
    }

    fn judge<T>(&self, look: impl FnOnce(&Silences, &meta::Silences) -> T) -> T {
        let mut copy = self.copy.lock();
        let texts = self.meta.silences().borrow().clone();
        let (follower, silences) = &mut *copy;
        follower.update(silences, &texts);
        let outdated: Vec<String> = silences.outdated(self.clock.now_ms()).map(|silence| silence.id.clone()).collect();
        outdated.iter().for_each(|id| silences.remove(id));
        look(silences, &texts)
    }
}

/// Keeps somebody's silences up to date with the metadata; knows up to where they are.
#[derive(Debug, Default)]
pub struct Follower {
    read: Arc<meta::Silences>,
}

impl Follower {
    /// Changes what is different in `now` from the last time.
    pub fn update(&mut self, silences: &mut Silences, now: &Arc<meta::Silences>) {
        if Arc::ptr_eq(&self.read, now) {
            return;
        }
        for (id, _) in self.read.iter().filter(|(id, _)| now.get(id).is_none()) {
            silences.remove(id);
        }
        for (id, text) in now.iter().filter(|(id, text)| self.read.get(id) != Some(text)) {
            match Silence::from_stored(id, &text.content) {
                Ok(silence) => silences.put(silence),
                Err(error) => {
                    silences.remove(id);
                    error!(id, error = &error as &dyn std::error::Error, "a silence cannot be read and mutes nothing");
                }
            }
        }
        self.read = now.clone();
    }
}

/// Why a silence cannot be written as it is.
fn problem(silence: &Silence) -> Option<String> {
    let bytes = silence.to_stored().len();
    if !is_uuid(&silence.id) {
        Some("its id is no UUID".to_owned())
    } else if mutes_everything(&silence.matchers) {
        Some("none of its matchers needs a label, so it would mute everything".to_owned())
    } else if bytes > SILENCE_BYTES_MAX {
        Some(format!("it takes {bytes} bytes, allowed are {SILENCE_BYTES_MAX}"))
    } else {
        None
    }
}

/// Whether a text may be the id of a silence.
pub fn is_uuid(id: &str) -> bool {
    let digits = id.bytes().filter(|byte| *byte != b'-');
    digits.clone().count() == 32 && digits.into_iter().all(|byte| byte.is_ascii_hexdigit())
}

/// A random UUID, as text.
fn uuid(mut bytes: [u8; 16]) -> String {
    bytes[6] = bytes[6] & 0x0f | 0x40;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    let digits = format!("{:032x}", u128::from_be_bytes(bytes));
    [&digits[..8], &digits[8..12], &digits[12..16], &digits[16..20], &digits[20..]].join("-")
}

#[cfg(test)]
mod tests;
