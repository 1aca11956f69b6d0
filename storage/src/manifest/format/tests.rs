use std::sync::Arc;

use bytes::Bytes;
use object_store::memory::InMemory;
use pharos_model::{PartitionId, TenantId, TimeRange};
use serde_json::{Value, json};

use super::*;
use crate::keys::{copy_key, manifest_key};
use crate::manifest::{Catalog, Edit, ImportPosition, LostSamples, ManifestPointer, MemoryPointers, PointerStore};
use crate::test_node::{memory_bucket, owner};

const FIRST_RELEASE: &[u8] = include_bytes!("../../../testdata/manifests/v1-624a2ea.json");
/// Release fe16343 wrote this after it imported a block and `pharos store repair` removed the block's data file.
const IMPORTED_AND_LOST: &[u8] = include_bytes!("../../../testdata/manifests/v1-fe16343.json");
/// The same manifest in format 2.
const V2: &[u8] = include_bytes!("../../../testdata/manifests/v2.json");
/// A manifest whose files have expired, first by the rules for their series and then by a size limit.
const V3: &[u8] = include_bytes!("../../../testdata/manifests/v3.json");
const V3_DELETIONS: &[u8] = include_bytes!("../../../testdata/manifests/v3-deletions.json");

const BLOCK: &str = "01HF8Q2ZZZ000000000000TEST";
const POSITION: ImportPosition = ImportPosition { until_ms: 1_700_035_200_000, series: 0 };
const LOST: LostSamples = LostSamples { min_ts: 1_700_006_400_000, max_ts: 1_700_034_784_916, samples: 683 };

fn decode(bytes: &[u8]) -> Result<Manifest, ManifestError> {
    Manifest::decode(bytes, crc32fast::hash(bytes))
}

#[test]
fn kept_manifests_open_and_encode_to_the_same_bytes() {
    for bytes in [FIRST_RELEASE, IMPORTED_AND_LOST, V2, V3, V3_DELETIONS] {
        assert_eq!(decode(bytes).unwrap().encode(), bytes);
    }
    let first = decode(FIRST_RELEASE).unwrap();
    assert_eq!((first.files.len(), first.retired.len(), first.imports.len(), first.lost.len()), (2, 4, 0, 0));
}

#[test]
fn both_formats_give_the_same_manifest_in_which_only_objects_are_retired() {
    let old = decode(IMPORTED_AND_LOST).unwrap();
    let new = decode(V2).unwrap();
    assert_eq!(new.import_position(BLOCK), Some(POSITION));
    assert_eq!(new.lost_in(TimeRange::ALL).collect::<Vec<_>>(), [LOST]);
    let folders: Vec<_> = new.retired.iter().map(|retired| retired.key.split('/').nth(3).unwrap()).collect();
    assert_eq!(folders, ["data", "data", "copies", "manifests", "pointers"]);
    assert_eq!(Manifest { format: ManifestFormat::V2, ..old }, new);
}

#[test]
fn format_1_keeps_block_names_with_underscores_and_negative_times() {
    let mut manifest = decode(IMPORTED_AND_LOST).unwrap();
    manifest.imports.insert(format!("{BLOCK}_1"), ImportPosition { until_ms: -5, series: u64::MAX });
    manifest.lost.push(LostSamples { min_ts: i64::MIN, max_ts: -1, samples: 1 });
    assert_eq!(decode(&manifest.encode()).unwrap(), manifest);
}

#[test]
fn a_later_format_is_named_even_if_it_has_unknown_fields() {
    let later = decode(br#"{"added":true,"format":4}"#).unwrap_err();
    assert_eq!(later.to_string(), "manifest has format 4, this release knows 3: run the newer release on all nodes");
}

#[test]
fn a_backup_keeps_import_progress_and_lost_samples() {
    let (backup, _) = decode(V2).unwrap().copied_with(Vec::new());
    assert_eq!((backup.import_position(BLOCK), &backup.lost[..]), (Some(POSITION), &[LOST][..]));
}

/// Returns a catalog whose current manifest has these bytes, and has no copy yet.
async fn catalog_with(bytes: &[u8]) -> (Catalog, Arc<MemoryPointers>, ManifestPointer) {
    let tenant = TenantId::anonymous();
    let partition = PartitionId(0);
    let pointers = Arc::new(MemoryPointers::default());
    let bucket = memory_bucket(Arc::new(InMemory::new()));
    let version = decode(bytes).unwrap().version;
    let checksum = crc32fast::hash(bytes);
    let key = manifest_key(&tenant, partition, version, checksum, owner(1));
    bucket.put(&key, Bytes::copy_from_slice(bytes)).await.unwrap();
    let pointer = ManifestPointer { version, key, checksum };
    pointers.compare_and_swap(&tenant, partition, 0, pointer.clone()).await.unwrap();
    (Catalog::new(partition, bucket, pointers.clone(), 1_000), pointers, pointer)
}

#[tokio::test]
async fn a_commit_migrates_a_manifest_of_format_1() {
    let (catalog, pointers, _) = catalog_with(IMPORTED_AND_LOST).await;
    pointers.set_records_removals(true);
    let tenant = TenantId::anonymous();
    catalog.begin_change(&tenant).await.commit(&Edit::Fence, owner(2), 0).await.unwrap();

    let key = catalog.pointer(&tenant).await.unwrap().unwrap().key;
    let new: Value = serde_json::from_slice(&catalog.bucket().get(&key).await.unwrap()).unwrap();
    let released: Value = serde_json::from_slice(IMPORTED_AND_LOST).unwrap();
    let retired = |manifest: &Value| manifest["retired"].as_array().unwrap().clone();
    assert_eq!(new["format"], 3);
    assert_eq!(new["imports"], json!({BLOCK: {"until_ms": POSITION.until_ms, "series": 0}}));
    assert_eq!(new["lost"], json!([{"min_ts": LOST.min_ts, "max_ts": LOST.max_ts, "samples": 683}]));
    assert!(retired(&new).starts_with(&retired(&released)[2..]), "{new}");
}

#[tokio::test]
async fn a_released_manifest_gets_its_copy_even_if_it_encodes_to_other_bytes() {
    let mut reordered: Value = serde_json::from_slice(IMPORTED_AND_LOST).unwrap();
    reordered["retired"].as_array_mut().unwrap().reverse();
    let bytes = serde_json::to_vec(&reordered).unwrap();
    let (catalog, _, pointer) = catalog_with(&bytes).await;
    catalog.try_publish(&TenantId::anonymous()).await.unwrap();
    assert_eq!(catalog.bucket().get(&copy_key(&pointer.key)).await.unwrap(), bytes);
}
