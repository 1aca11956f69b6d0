//! Tests of the cardinality endpoints.

use serde_json::json;

use super::{MINUTE_MS, Tenants, get, read, start};
use crate::harness::{Node, write_request};

impl Tenants {
    pub fn check_cardinality(&self, node: &Node) {
        let idle = write_request(&[(&[("__name__", "idle"), ("job", "j")], &[(self.now_ms - 29 * MINUTE_MS, 1.0)])]);
        self.send_write(node, "counted", &idle);
        self.write(node, "counted", (1..12).map(|target| (super::stored_labels(target), 0)));
        let get = |route: &str| read(node, &self.root, "counted", &format!("/api/v1/cardinality/{route}"));
        let names = json!({
            "label_values_count_total": 18,
            "label_names_count": 6,
            "cardinality": [
                {"label_name": "instance", "label_values_count": 11},
                {"label_name": "__name__", "label_values_count": 2},
            ],
        });
        assert_eq!(get("label_names?limit=2"), names);
        assert_eq!(get("label_names?count_method=active")["label_values_count_total"], 17);
        let values = json!({
            "series_count_total": 12,
            "labels": [{
                "label_name": "team",
                "label_values_count": 2,
                "series_count": 11,
                "cardinality": [{"label_value": "blue", "series_count": 6}],
            }],
        });
        assert_eq!(get("label_values?label_names[]=team&label_names[]=missing&limit=1&selector=m"), values);
        assert_eq!(get("label_values?label_names[]=job&count_method=active")["series_count_total"], 11);
        assert_eq!(get("active_series?selector=m")["data"].as_array().map(Vec::len), Some(11));
        assert_eq!(get("active_series?selector=idle")["data"], json!([]));
    }
}

#[test]
fn counts_are_exact_and_bad_parameters_are_named() {
    let (node, tenants) = start();
    tenants.check_cardinality(&node);
    for (route, parameter) in [
        ("label_names?limit=501", "limit"),
        ("label_names?limit=-1", "limit"),
        ("label_names?selector=sum(m)", "selector"),
        ("label_names?count_method=all", "count_method"),
        ("label_values", "label_names[]"),
        ("active_series", "selector"),
    ] {
        let (status, body) = get(&node, &tenants.root, "a", &format!("/api/v1/cardinality/{route}"));
        assert!(status == 400 && body.contains(parameter), "{route}: {status} {body}");
    }
}
