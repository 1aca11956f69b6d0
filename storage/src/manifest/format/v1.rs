//! Converts to and from manifest format 1, which has no fields for import progress and lost samples.
//!
//! It stores them as entries of `retired` that are never deleted and whose keys name no object. Every release preserves
//! such entries, even one that does not understand them.

use std::mem::take;

use crate::keys::ROOT;
use crate::manifest::{ImportPosition, LostSamples, Manifest, Retired};

/// Moves the import progress and the lost samples into `retired`.
pub(super) fn to_stored(mut manifest: Manifest) -> Manifest {
    let folder = folder(&manifest);
    let imports = take(&mut manifest.imports)
        .into_iter()
        .map(|(block, ImportPosition { until_ms, series })| format!("{folder}imports/{block}_{until_ms}_{series}"));
    let lost = take(&mut manifest.lost)
        .into_iter()
        .map(|LostSamples { min_ts, max_ts, samples }| format!("{folder}lost/{min_ts}_{max_ts}_{samples}"));
    manifest.retired.splice(0..0, imports.chain(lost).map(|key| Retired { key, since_ms: Retired::NEVER_DELETED }));
    manifest
}

/// Moves the import progress and the lost samples out of `retired`.
pub(super) fn from_stored(mut manifest: Manifest) -> Manifest {
    let folder = folder(&manifest);
    for retired in take(&mut manifest.retired) {
        let name = retired.key.strip_prefix(&folder).unwrap_or_default();
        if let Some((block, position)) = parse_import(name) {
            manifest.imports.insert(block.to_owned(), position);
        } else if let Some(lost) = parse_lost(name) {
            manifest.lost.push(lost);
        } else {
            manifest.retired.push(retired);
        }
    }
    manifest
}

fn folder(manifest: &Manifest) -> String {
    format!("{ROOT}/{}/{:05}/", manifest.tenant, manifest.partition)
}

fn parse_import(name: &str) -> Option<(&str, ImportPosition)> {
    let (block, until_ms, series) = split(name.strip_prefix("imports/")?)?;
    Some((block, ImportPosition { until_ms, series }))
}

fn parse_lost(name: &str) -> Option<LostSamples> {
    let (min_ts, max_ts, samples) = split(name.strip_prefix("lost/")?)?;
    Some(LostSamples { min_ts: min_ts.parse().ok()?, max_ts, samples })
}

/// Splits `TEXT_TIME_COUNT`. It starts from the right, because the name of a block may contain underscores.
fn split(name: &str) -> Option<(&str, i64, u64)> {
    let (rest, count) = name.rsplit_once('_')?;
    let (text, time) = rest.rsplit_once('_')?;
    Some((text, time.parse().ok()?, count.parse().ok()?))
}
