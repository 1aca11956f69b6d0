//! Sends the JWTs of `make_jwts.py` to a node.

use pharos_test_server::{TestServer, respond};
use serde_json::{Value, json};

use super::{ADMIN_API, Token};
use crate::harness::{NO_SCRAPES, Node};

const JWTS: &str = include_str!("jwts.json");

#[test]
fn a_jwt_of_any_algorithm_gets_its_grants_with_and_without_web_users() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let provider = runtime.block_on(TestServer::start(|request| {
        respond(if request.uri.path() == "/keys" { 200 } else { 500 }, "application/json", JWTS)
    }));
    let fixture: Value = serde_json::from_str(JWTS).unwrap();
    let tokens = fixture["tokens"].as_object().unwrap();
    let bearer = |text: &str| Token { text: text.to_owned(), hash: String::new() };
    let folder = tempfile::tempdir().unwrap();
    let operator = Token::new();
    let reader = Token::new();
    let web = folder.path().join("web.yml");
    std::fs::write(&web, "").unwrap();
    let flags = [ADMIN_API, &operator.operator_flag(folder.path()), &format!("--web.config.file={}", web.display())];
    let node = Node::start_in(folder.path(), NO_SCRAPES, &flags);
    let mut versions = 0..;
    let mut push = |path| {
        let oidc = json!({
            "issuer": "issuer", "audience": "pharos", "jwks_url": provider.url(path).as_str(),
            "algorithms": tokens.keys().collect::<Vec<_>>(),
            "tenants_claim": "teams", "roles_claim": "groups", "role_mapping": {"senders": ["write"]},
        });
        let policy = json!({"oidc": [oidc], "identities": [reader.with_role("read", &["a"])]});
        assert_eq!(operator.push(&node, versions.next().unwrap(), &policy.to_string()).0, 200);
    };
    for users in [json!({}), json!({"ann": bcrypt::hash("one", 4).unwrap()})] {
        std::fs::write(&web, json!({"basic_auth_users": users}).to_string()).unwrap();
        push("/down");
        assert_eq!(bearer(tokens["RS256"].as_str().unwrap()).write(&node, "early"), 503);
        for (algorithm, text) in tokens {
            push("/keys");
            let token = bearer(text.as_str().unwrap());
            assert_eq!((token.write(&node, algorithm), token.get(&node, "/api/v1/labels").0), (204, 403));
            assert!(reader.get(&node, "/api/v1/label/__name__/values").1.contains(algorithm));
            assert_eq!(token.send(&node, "POST /api/v1/write", &[("x-scope-orgid", "b")], b"").0, 403);
            let (signed, signature) = token.text.rsplit_once('.').unwrap();
            assert_eq!(bearer(&format!("{signed}.AAAA{}", &signature[4..])).write(&node, "forged"), 401);
        }
    }
    assert_eq!(provider.requests().len(), 4, "keys are fetched again only if their source changes");
}
