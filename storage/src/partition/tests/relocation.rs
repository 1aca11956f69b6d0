//! Tests of moving the chunks of an idle tenant out of old chunk files.

use super::*;
use crate::record::drop_covered;

/// Fills several chunk files with another tenant's samples, which end before 10 h.
fn write_busy_tenant(partition: &Partition) {
    let mut record = AppendRecordBuilder::new(busy(), limits(0));
    (0..12_000).for_each(|i| record.push_fresh(&labels(0), i * 1_000, (i as f64).sqrt()));
    partition.apply(&record.finish());
    partition.flush().unwrap();
}

fn busy() -> TenantId {
    TenantId::new("busy").unwrap()
}

fn first_file(partition: &Partition) -> u32 {
    checkpoint_store::first_segment(&partition.state.read())
}

#[test]
fn an_idle_tenant_keeps_its_samples_but_not_the_files_of_others() {
    let dir = tempfile::tempdir().unwrap();
    let partition = open(dir.path()).partition;
    append_run(&partition, 0, 0, 400);
    append_run(&partition, 0, HOUR_MS + 1, 100);
    let mut record = AppendRecordBuilder::new(tenant(), limits(0));
    (0..200).for_each(|i| record.push_fresh_histogram(&labels(1), HOUR_MS + i64::from(i), &packed(&counter(i + 1))));
    partition.apply(&record.finish());
    write_busy_tenant(&partition);
    let expected = dump(&partition);
    let bytes = partition.chunk_file_bytes();
    partition.checkpoint(b"").unwrap();

    partition.apply(&drop_covered(&busy(), 10 * HOUR_MS));
    assert!(partition.chunk_file_bytes() < bytes / 4, "{} of {bytes}", partition.chunk_file_bytes());
    assert_eq!(dump(&partition), expected);

    partition.flush().unwrap();
    drop(partition);
    let partition = open(dir.path()).partition;
    assert_eq!(dump(&partition), expected, "after a crash");
    partition.apply(&drop_covered(&busy(), 10 * HOUR_MS));
    (0..2).for_each(|_| partition.checkpoint(b"").unwrap());
    drop(partition);
    assert!(!dir.path().join("chunks-00000001/00000001.chunks").exists());
    let partition = open(dir.path()).partition;
    assert_eq!(dump(&partition), expected, "without the old files");
    assert_eq!(append(&partition, 10 * HOUR_MS, &[(0, 15_000, 1.1)]).duplicates, 1);
}

#[test]
fn a_tenant_that_is_about_to_be_sealed_is_not_moved() {
    let dir = tempfile::tempdir().unwrap();
    let partition = open(dir.path()).partition;
    append_run(&partition, 0, 9 * HOUR_MS, 400);
    write_busy_tenant(&partition);
    partition.apply(&drop_covered(&busy(), 10 * HOUR_MS));
    assert_eq!(first_file(&partition), 1);
}

#[test]
fn a_tenant_with_an_unreadable_chunk_is_not_moved() {
    let dir = tempfile::tempdir().unwrap();
    let partition = open(dir.path()).partition;
    append_run(&partition, 0, 0, 400);
    write_busy_tenant(&partition);
    corrupt(dir.path(), 16);
    partition.apply(&drop_covered(&busy(), 10 * HOUR_MS));
    assert_eq!((first_file(&partition), partition.is_damaged()), (1, true));
}

#[test]
fn salvaging_a_moved_series_reads_each_sample_once() {
    let dir = tempfile::tempdir().unwrap();
    let partition =
        Partition::open(dir.path(), Arc::new(Disk), PartitionOptions::default(), &metrics()).unwrap().partition;
    append_run(&partition, 0, 0, 400);
    let expected = dump(&partition);
    let first_copy = partition.chunk_file_bytes();
    {
        let mut state = partition.state.write();
        let (head, shared) = state.head_at(0);
        assert!(!head.relocate_chunks(shared.files, &mut 10));
        assert!(head.relocate_chunks(shared.files, &mut 1_000_000));
    }
    partition.flush().unwrap();
    corrupt(dir.path(), first_copy);
    let selection = partition.select(&request(Vec::new(), TimeRange::ALL));
    let mut samples = SampleColumns::default();
    selection.read_salvaged(0, TimeRange::ALL, &mut samples).unwrap();
    assert!(partition.is_damaged() && samples.ts.is_sorted());
    assert_eq!(bits_of(&samples), expected[0].1);
}

/// Overwrites the checksum of the chunk at `offset` of the first file.
pub(crate) fn corrupt(dir: &Path, offset: u64) {
    let path = dir.join("chunks-00000001/00000001.chunks");
    let file = std::fs::OpenOptions::new().write(true).open(path).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&file, &[0; 4], offset).unwrap();
}
