use bytes::Bytes;
use pharos_model::{Matcher, TimeRange};

use super::*;
use crate::manifest::{FileEntry, LostSamples};
use crate::object::Bucket;
use crate::test_node::{BLOCK_MS, Dump, TestNode, labels, owner, tenant};

/// A store with two data files, in which `large` has ten times the samples of `small`.
async fn store() -> TestNode {
    let node = TestNode::new();
    node.bucket.force_claim().await;
    for ts in (0..4 * BLOCK_MS).step_by(1_000) {
        node.append(&labels(&[("__name__", "large"), ("job", "a")]), ts, (ts as f64).sin());
        if ts % 10_000 == 0 {
            node.append(&labels(&[("__name__", "small"), ("job", "a")]), ts, (ts as f64).cos());
        }
    }
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    node
}

async fn findings(bucket: &Bucket, files: &[FileEntry], depth: CheckDepth) -> Vec<FindingKind> {
    let mut found = Vec::new();
    for file in files {
        found.extend(check_file(bucket, file, depth).await.unwrap().map(|finding| finding.kind));
    }
    found
}

#[tokio::test]
async fn the_bucket_alone_says_which_files_there_are() {
    let node = store().await;
    let contents = StoreContents::read(&node.bucket).await.unwrap();
    assert_eq!(contents.manifests, [(*node.manifest().await).clone()]);
    assert_eq!(contents.unnamed().collect::<Vec<_>>(), []);
    node.bucket.put("v1/anonymous/00007/data/9-10-l0-n1-t1.parquet", Bytes::from_static(b"left")).await.unwrap();
    let contents = StoreContents::read(&node.bucket).await.unwrap();
    assert_eq!(contents.unnamed().collect::<Vec<_>>(), [("v1/anonymous/00007/data/9-10-l0-n1-t1.parquet", 4)]);
}

#[tokio::test]
async fn a_manifest_that_is_lost_is_read_from_its_copy_and_said_where_both_are() {
    let node = store().await;
    let folder = |part: &str| format!("v1/anonymous/00007/{part}");
    let newest = |keys: Vec<String>| keys.last().unwrap().clone();
    node.bucket.delete(&newest(node.bucket.list(&folder("manifests")).await.unwrap())).await.unwrap();
    assert_eq!(StoreContents::read(&node.bucket).await.unwrap().manifests.len(), 1);
    node.bucket.delete(&newest(node.bucket.list(&folder("copies")).await.unwrap())).await.unwrap();
    let contents = StoreContents::read(&node.bucket).await.unwrap();
    assert_eq!((contents.manifests.len(), contents.unreadable.len()), (0, 1));
    assert!(contents.unreadable[0].reason.contains("does not exist"), "{:?}", contents.unreadable);
}

#[tokio::test]
async fn a_bucket_without_a_store_is_an_error() {
    let node = TestNode::new();
    assert!(matches!(StoreContents::read(&node.bucket).await, Err(InspectError::NoStore)));
}

#[tokio::test]
async fn lost_and_damaged_objects_are_found() {
    let node = store().await;
    let files = node.manifest().await.files.clone();
    assert_eq!(findings(&node.bucket, &files, CheckDepth::Data).await, []);

    let mut data = node.bucket.get(&files[0].key).await.unwrap().to_vec();
    data[100] ^= 1;
    node.bucket.put(&files[0].key, data.into()).await.unwrap();
    assert_eq!(findings(&node.bucket, &files, CheckDepth::Index).await, []);
    assert_eq!(findings(&node.bucket, &files, CheckDepth::Data).await, [FindingKind::DataDamaged]);

    let other = node.bucket.get(&files[1].index_key()).await.unwrap();
    node.bucket.put(&files[0].index_key(), other).await.unwrap();
    node.bucket.delete(&files[1].index_key()).await.unwrap();
    let expected = [FindingKind::IndexDamaged, FindingKind::IndexMissing];
    assert_eq!(findings(&node.bucket, &files, CheckDepth::Index).await, expected);

    node.bucket.delete(&files[0].key).await.unwrap();
    node.bucket.put(&files[1].key, Bytes::from_static(b"short")).await.unwrap();
    let expected = [FindingKind::DataMissing, FindingKind::DataDamaged];
    assert_eq!(findings(&node.bucket, &files, CheckDepth::Index).await, expected);
}

#[tokio::test]
async fn bytes_are_shared_out_by_a_label() {
    let node = store().await;
    for file in &node.manifest().await.files {
        let names = usage_by_label(&node.bucket, file, "__name__").await.unwrap();
        let large = names["large"];
        let small = names["small"];
        assert_eq!((large.series, large.samples, small.samples), (1, 100, 10));
        assert_eq!(large.bytes + small.bytes, file.bytes + file.index_bytes);
        assert!(large.bytes > small.bytes);
        let jobs = usage_by_label(&node.bucket, file, "job").await.unwrap();
        assert_eq!((jobs.len(), jobs["a"].samples), (1, 110));
        let without = usage_by_label(&node.bucket, file, "zone").await.unwrap();
        assert_eq!(without[""].series, 2);
    }
}

#[tokio::test]
async fn repair_rebuilds_an_index_and_records_a_lost_file() {
    let node = store().await;
    let files = node.manifest().await.files.clone();
    node.bucket.delete(&files[0].index_key()).await.unwrap();
    node.bucket.delete(&files[1].key).await.unwrap();
    let repair = async |key: &str| repair_file(&node.catalog, &node.cache, &tenant(), key, owner(1), 0).await.unwrap();
    assert_eq!(repair(&files[0].index_key()).await, Repaired::IndexRebuilt);
    assert_eq!(repair(&files[1].key).await, Repaired::DataTakenOut);
    for file in &files {
        assert_eq!(repair(&file.key).await, Repaired::Nothing);
    }
    let manifest = node.manifest().await;
    assert_eq!(findings(&node.bucket, &manifest.files, CheckDepth::Data).await, []);
    let lost: Vec<_> = manifest.lost_in(TimeRange::ALL).collect();
    assert_eq!(lost, [LostSamples { min_ts: files[1].min_ts, max_ts: files[1].max_ts, samples: 110 }]);
    assert_eq!(manifest.lost_in(TimeRange::new(0, files[0].max_ts)).count(), 0);
    assert_eq!(node.dump().await.values().map(Vec::len).sum::<usize>(), 4 * 110 - 110);
}

#[tokio::test]
async fn samples_are_those_that_a_query_reads() {
    let node = store().await;
    let manifest = node.manifest().await;
    let small = vec![Matcher::equal("__name__", "small")];
    let range = TimeRange::new(BLOCK_MS / 2, 2 * BLOCK_MS);
    for (matcher_sets, matchers) in [(vec![], vec![]), (vec![small.clone(), small.clone()], small)] {
        let files = vec![(manifest.clone(), manifest.files.clone())];
        let request = SeriesRequest { matcher_sets, range };
        let mut series = StoredSeries::open(&node.bucket, files, request).await.unwrap();
        let read = tokio::task::spawn_blocking(move || {
            let texts = series.label_texts();
            let mut found = Dump::new();
            while let Some(labels) = series.next().unwrap() {
                assert!(labels.iter().all(|label| texts.contains(label.name) && texts.contains(label.value)));
                let samples = series.samples();
                let bits = samples.ts.iter().copied().zip(samples.values.iter().map(|value| value.to_bits()));
                found.insert(labels, bits.collect());
            }
            found
        });
        assert_eq!(read.await.unwrap(), node.dump_matching(matchers, range).await.unwrap());
    }
}
