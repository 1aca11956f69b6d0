//! Tests the login form of the web UI in a real browser.

use std::path::Path;
use std::process::Command;

use serde_json::json;

use super::{ADMIN_API, Token, basic, document};
use crate::harness::{NO_SCRAPES, Node, send};
use crate::pages::can_look;

#[test]
fn a_browser_logs_in_selects_tenants_and_logs_out() {
    if !can_look() {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let web = folder.path().join("web.yml");
    let hash = bcrypt::hash("één", 4).unwrap();
    std::fs::write(&web, json!({"basic_auth_users": {"ops": hash}}).to_string()).unwrap();
    let flags = [ADMIN_API, "--web.open-health-checks", &format!("--web.config.file={}", web.display())];
    let node = Node::start_in(folder.path(), NO_SCRAPES, &flags);
    let [reader, of_a, of_b] = [(); 3].map(|()| Token::new());
    let policy = document(&[
        json!({"name": "ops", "user": "ops", "grants": [{"roles": ["operator"]}]}),
        reader.with_role("read", &["team.a", "b"]),
        of_a.with_role("write", &["team.a"]),
        of_b.with_role("write", &["b"]),
    ]);
    let line = "PUT /api/v1/config/documents/auth.yml?expected=0 HTTP/1.1";
    let (status, body) =
        send(line, &node.address, &[("authorization", &basic("ops", "één"))], policy.as_bytes()).unwrap();
    assert_eq!(status, 200, "{body}");
    assert_eq!((of_a.write(&node, "of_a"), of_b.write(&node, "of_b")), (204, 204));

    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("ui/test/login.mjs");
    let output = Command::new("node").arg(script).arg(node.url("/")).arg(&reader.text).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
