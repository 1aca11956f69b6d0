//! Writes to times that were deleted.

use crate::harness::{Node, now_ms};

#[test]
fn samples_written_after_a_deletion_are_visible_and_survive_a_restart() {
    let mut node = Node::start("", &["--web.enable-admin-api"]);
    let now = now_ms();
    let samples = |value: f64, from: i64| (from..10).map(|i| (now - 10_000 + i * 1_000, value)).collect::<Vec<_>>();
    let labels = [("__name__", "m")];
    assert_eq!(node.write(&[(&labels, &samples(1.0, 0))]).0, 204);
    let start = ((now - 6_500) as f64 / 1000.0).to_string();
    let deletion = [("match[]", "m"), ("start", start.as_str())];
    assert_eq!(node.post_form("/api/v1/admin/tsdb/delete_series", &deletion).0, 204);
    assert_eq!(node.write(&[(&labels, &samples(100.0, 7))]).0, 204);
    for _ in 0..2 {
        assert_eq!(node.number("sum_over_time(m[1m])", Some(now as f64 / 1000.0)), Some(304.0));
        node.kill();
        node.restart();
    }
}
