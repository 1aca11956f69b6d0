//! Tests of exporting and importing Raft snapshots.

use std::fs;

use tempfile::TempDir;

use super::*;

fn pieces(export: &Export) -> Vec<Bytes> {
    (0..).map_while(|number| export.piece(number)).collect()
}

fn folders(dir: &Path) -> usize {
    fs::read_dir(dir).unwrap().filter(|entry| entry.as_ref().unwrap().path().is_dir()).count()
}

#[test]
fn a_copy_is_of_one_moment_and_comes_in_pieces_no_larger_than_a_chunk_file() {
    let from = TempDir::new().unwrap();
    let to = TempDir::new().unwrap();
    let source = open(from.path()).partition;
    append_run(&source, 0, 0, 6_000);
    let then = dump(&source);
    let export = source.export();
    let first = pieces(&export);
    append_run(&source, 0, 6_000 * 15_000, 3_000);
    source.apply(&crate::record::drop_covered(&tenant(), 5_000 * 15_000));
    source.checkpoint(b"").unwrap();
    source.checkpoint(b"").unwrap();
    assert_eq!(pieces(&export), first);
    assert!(first.len() > 5 && first[1..].iter().all(|piece| piece.len() < small().segment_bytes_max + 100));

    let target = open(to.path()).partition;
    let mut import = target.import().unwrap();
    // Split the bytes at arbitrary points, as the network does.
    first.concat().chunks(777).for_each(|bytes| import.write(bytes).unwrap());
    import.finish().unwrap();
    assert!(dump(&target).is_empty());
    target.install(import, b"theirs").unwrap();
    assert_eq!(dump(&target), then);
}

#[test]
fn a_truncated_snapshot_leaves_the_old_state() {
    let from = TempDir::new().unwrap();
    let to = TempDir::new().unwrap();
    let source = open(from.path()).partition;
    append_run(&source, 0, 0, 3_000);
    let copy = pieces(&source.export()).concat();
    let target = open(to.path()).partition;
    append_run(&target, 1, 0, 300);
    target.checkpoint(b"own").unwrap();
    let own = dump(&target);
    for (left, cut) in [0, 5, 100, copy.len() / 2, copy.len() - 1].into_iter().enumerate() {
        let mut import = target.import().unwrap();
        import.write(&copy[..cut]).unwrap();
        assert!(import.finish().is_err(), "{cut}");
        drop(import);
        assert_eq!(folders(to.path()), 1 + left, "{cut}");
        // Simulate a crash at this point.
        let mut import = target.import().unwrap();
        import.write(&copy[..cut]).unwrap();
        std::mem::forget(import);
    }
    assert_eq!(folders(to.path()), 6);
    drop(target);
    let target = open(to.path()).partition;
    assert_eq!((dump(&target), folders(to.path())), (own, 1));
    target.install_checkpoint(&copy, b"theirs").unwrap();
    assert_eq!(dump(&target), dump(&source));
}

#[test]
fn a_snapshot_reports_a_damaged_chunk() {
    let dir = TempDir::new().unwrap();
    let partition = open(dir.path()).partition;
    append_run(&partition, 0, 0, 2_000);
    partition.flush().unwrap();
    let export = partition.export();
    pieces(&export);
    assert_eq!((export.damage(), partition.is_damaged()), (None, false));
    let path = dir.path().join("chunks-00000001/00000002.chunks");
    let mut bytes = fs::read(&path).unwrap();
    bytes[3] ^= 1;
    bytes[500] ^= 1;
    fs::write(&path, bytes).unwrap();
    let export = partition.export();
    let copy = pieces(&export).concat();
    assert!(export.damage().unwrap().contains("00000002.chunks"));
    assert!(partition.is_damaged(), "so that another replica leads");
    let target = TempDir::new().unwrap();
    open(target.path()).partition.install_checkpoint(&copy, b"").unwrap();
}

#[test]
fn a_snapshot_that_is_read_after_its_replica_was_replaced_has_the_earlier_samples() {
    let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let [source, other, target] = [0, 1, 2].map(|at| open(dirs[at].path()).partition);
    append_run(&source, 1, 0, 50);
    append_run(&other, 2, 0, 70);
    let then = dump(&source);
    let export = source.export();
    source.install_checkpoint(&other.export_checkpoint(), b"").unwrap();
    target.install_checkpoint(&pieces(&export).concat(), b"").unwrap();
    assert_eq!(dump(&target), then);
}
