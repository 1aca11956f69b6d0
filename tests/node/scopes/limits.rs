//! Tests of the limits on what a query fetches.

use super::{Tenants, get, read, start};
use crate::harness::{Node, eventually};

const LIMITS: &str = "tenants:
  a: {max_fetched_series_per_query: 11}
  b: {max_fetched_series_per_query: 12}
  a-b: {max_fetched_chunk_bytes_per_query: 500}
  other: {max_query_lookback: 15m}
";

impl Tenants {
    pub fn check_limits(&self, node: &Node) {
        let first_step_ms = || {
            let body = read(node, &self.root, "other", &self.range("sum(m)"));
            body["data"]["result"][0]["values"][0][0].as_f64().unwrap() as i64 * 1000
        };
        assert_eq!(first_step_ms(), self.now_ms - 28 * 60_000);
        assert_eq!(
            self.root.send(node, "PUT /api/v1/config/documents/limits.yml?expected=0", &[], LIMITS.as_bytes()).0,
            200
        );
        eventually("the limits apply", || get(node, &self.root, "other", "/api/v1/user_limits").1.contains("15m"));
        assert!(first_step_ms() >= self.now_ms - 15 * 60_000, "cached steps are cut too");

        let series = Some("max_fetched_series_per_query");
        let bytes = Some("max_fetched_chunk_bytes_per_query");
        for (tenants, query, exceeded) in [
            ("a", "sum(m)", series),
            ("a", "m[1m]", series),
            ("a", r#"sum(m{instance!="i0"})"#, None),
            ("b", "sum(m)", None),
            ("a|b", r#"sum(m{__tenant_id__="b"})"#, series),
            ("a-b", "sum(max_over_time(m[1h]))", bytes),
            ("a-b", r#"max_over_time(m{instance="i1"}[1h])"#, None),
        ] {
            let (status, body) = get(node, &self.root, tenants, &self.instant(query));
            let is_expected = exceeded.map_or(status == 200, |key| status == 422 && body.contains(key));
            assert!(is_expected, "{query} in {tenants}: {status} {body}");
        }
        let counted = "pharos_tenant_limit_refusals_total{limit=\"max_fetched_series_per_query\"} 3\n";
        assert!(self.root.get(node, "/metrics").1.contains(counted));
        let old_labels = format!("/api/v1/labels?end={}", self.now_ms / 1000 - 20 * 60);
        for path in [self.instant("m offset 20m"), old_labels] {
            let has_series = |tenant| read(node, &self.root, tenant, &path).to_string().contains("instance");
            assert_eq!(["b", "other", "b|other"].map(has_series), [true, false, true], "{path}");
        }
    }
}

#[test]
fn a_query_stays_within_the_strictest_limits_of_its_tenants() {
    let (node, tenants) = start();
    tenants.check_limits(&node);
}
