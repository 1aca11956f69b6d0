use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use futures::future::join_all;
use parking_lot::Mutex;
use pharos_model::clock::ManualClock;
use pharos_test_server::{TestServer, respond};
use prometheus::Registry;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};

use super::key_cache::{FETCH_PAUSE, KEYS_AGE_MAX, REFRESH_AFTER};
use super::*;
use crate::Policy;
use crate::tests::client_context;

const NOW_SECS: i64 = 1000;
const UNKNOWN_KEY: Refusal = Refusal::InvalidJwt("its issuer does not publish its signing key");

/// A provider with discovery, and a node's view of it.
struct World {
    server: TestServer,
    published: Arc<Mutex<Value>>,
    clock: Arc<ManualClock>,
    fetcher: KeyFetcher,
    providers: Providers,
}

fn key(number: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[number; 32]).unwrap()
}

fn key_set(number: u8) -> Value {
    let x = BASE64.encode(key(number).public_key());
    json!({"keys": [{"kty": "new"}, {"kty": "OKP", "crv": "Ed25519", "kid": number.to_string(), "x": x}]})
}

fn with(mut object: Value, changes: Value) -> Value {
    object.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    object
}

fn entry(changes: Value) -> Value {
    let entry = json!({
        "issuer": "https://id.example", "audience": "pharos", "algorithms": ["EdDSA", "RS256"],
        "tenants_claim": "/org/teams", "roles_claim": "scope", "role_mapping": {"view": ["read"], "run": ["operator"]},
    });
    with(entry, changes)
}

fn providers(entries: &[Value]) -> Result<Providers, String> {
    Policy::read(&json!({"oidc": entries}).to_string()).map(|policy| policy.unwrap().oidc)
}

impl World {
    async fn start() -> Self {
        let published = Arc::new(Mutex::new(key_set(1)));
        let clock = Arc::new(ManualClock::default());
        let keys = Arc::clone(&published);
        let server = TestServer::start(move |request| {
            let issuer = format!("http://{}/", request.headers["host"].to_str().unwrap());
            let body = match request.uri.path() {
                "/.well-known/openid-configuration" => json!({"issuer": issuer, "jwks_uri": format!("{issuer}keys")}),
                _ => keys.lock().clone(),
            };
            respond(200, "application/json", body.to_string())
        })
        .await;
        let fetcher = KeyFetcher::new(client_context(clock.clone()), &Registry::new()).unwrap();
        let providers = providers(&[entry(json!({"issuer": server.url("/").as_str()}))]).unwrap();
        Self { server, published, clock, fetcher, providers }
    }

    /// Signs a token with changes to a valid header and valid claims.
    fn sign(&self, number: u8, header: Value, claims: Value) -> String {
        let header = with(json!({"alg": "EdDSA", "kid": number.to_string()}), header);
        let claims = with(json!({"iss": self.server.url("/").as_str(), "aud": "pharos", "exp": NOW_SECS}), claims);
        let signed = [header, claims].map(|part| BASE64.encode(part.to_string())).join(".");
        format!("{signed}.{}", BASE64.encode(key(number).sign(signed.as_bytes())))
    }

    async fn present(&self, number: u8, header: Value, claims: Value) -> Result<Identity, Refusal> {
        self.providers.identify(&self.sign(number, header, claims), &self.fetcher, NOW_SECS * 1000).await
    }

    async fn signed_by(&self, number: u8) -> Result<(), Refusal> {
        self.present(number, json!({}), json!({})).await.map(drop)
    }
}

#[tokio::test]
async fn a_bad_token_is_refused_with_its_reason() {
    let world = World::start().await;
    for (header, claims, expected) in [
        (json!({"alg": "none"}), json!({}), "not supported"),
        (json!({"alg": "HS256"}), json!({}), "not supported"),
        (json!({"alg": "ES256"}), json!({}), "does not allow its algorithm"),
        (json!({"alg": "RS256"}), json!({}), "signature is wrong"),
        (json!({"kid": null}), json!({}), "names no signing key"),
        (json!({"crit": ["b64"]}), json!({}), "extension"),
        (json!({}), json!({"iss": "other"}), "issuer is not in"),
        (json!({}), json!({"aud": "not pharos"}), "another audience"),
        (json!({}), json!({"aud": null}), "another audience"),
        (json!({}), json!({"aud": {"pharos": true}}), "another audience"),
        (json!({}), json!({"exp": null}), "no expiry"),
        (json!({}), json!({"exp": NOW_SECS - 60}), "expired"),
        (json!({}), json!({"nbf": NOW_SECS + 61}), "not valid yet"),
        (json!({}), json!({"sub": "x".repeat(32 << 10)}), "longer than"),
    ] {
        let error = world.present(1, header, claims).await.unwrap_err().to_string();
        assert!(error.contains(expected), "{expected}: {error}");
    }
    let own_key = json!({"kid": "1", "jwk": key_set(2)["keys"][1]});
    assert_eq!(world.present(2, own_key, json!({})).await.unwrap_err(), Refusal::InvalidJwt("its signature is wrong"));
    let barely = json!({"aud": ["other", "pharos"], "exp": NOW_SECS - 59, "nbf": NOW_SECS + 60});
    assert!(world.present(1, json!({}), barely).await.is_ok());
}

#[tokio::test]
async fn only_mapped_roles_and_valid_tenants_are_granted() {
    let world = World::start().await;
    for (claims, expected) in [
        (json!({"scope": "admin view operator", "org": {"teams": ["a", "*", "b c", 7]}}), "read Some(a)"),
        (json!({"scope": ["run", "view"], "org": {"teams": "b"}}), "read Some(b), operator None"),
        (json!({"scope": "view"}), ""),
    ] {
        let grants = world.present(1, json!({}), claims).await.unwrap().grants;
        let grants: Vec<_> = grants.iter().map(|grant| format!("{} {:?}", grant.role, grant.tenants.id())).collect();
        assert_eq!(grants.join(", "), expected);
    }
}

#[tokio::test]
async fn keys_rotate_without_a_final_refusal_or_a_flood_of_fetches() {
    let world = World::start().await;
    assert!(join_all([1; 10].map(|number| world.signed_by(number))).await.iter().all(Result::is_ok));
    *world.published.lock() = key_set(2);
    assert_eq!(world.signed_by(2).await, Err(Refusal::NoSigningKey));
    assert_eq!(world.server.requests().len(), 2, "one discovery and one download");
    world.clock.advance(FETCH_PAUSE);
    assert_eq!(world.signed_by(2).await, Ok(()));
    *world.published.lock() = key_set(3);
    world.clock.advance(REFRESH_AFTER);
    assert_eq!(world.signed_by(2).await, Err(UNKNOWN_KEY));
}

#[tokio::test]
async fn a_verified_token_is_remembered_until_it_expires_or_its_key_changes() {
    let world = World::start().await;
    let token = world.sign(1, json!({}), json!({}));
    let present_at = async |secs: i64| world.providers.identify(&token, &world.fetcher, secs * 1000).await.map(drop);
    assert_eq!(present_at(NOW_SECS).await, Ok(()));
    let provider = world.providers.by_issuer.values().next().unwrap();
    let keys = provider.keys.containing("1", &world.fetcher).await.unwrap();
    assert!(keys.verified.check(&token, || false), "the token is not remembered");
    assert!(matches!(present_at(NOW_SECS + 60).await, Err(Refusal::Expired(_))));

    let wrong_signature = Err(Refusal::InvalidJwt("its signature is wrong"));
    assert_eq!(world.present(2, json!({"kid": "1"}), json!({})).await.map(drop), wrong_signature);
    let forged_and_expired = world.present(2, json!({"kid": "1"}), json!({"exp": NOW_SECS - 60})).await;
    assert_eq!(forged_and_expired.map(drop), wrong_signature, "it must not be named as an identity");
    *world.published.lock() = json!({"keys": [with(key_set(2)["keys"][1].clone(), json!({"kid": "1"}))]});
    world.clock.advance(REFRESH_AFTER);
    assert_eq!(present_at(NOW_SECS).await, wrong_signature);
}

#[tokio::test]
async fn cached_keys_outlast_an_outage_of_a_day() {
    let world = World::start().await;
    assert_eq!(world.signed_by(1).await, Ok(()));
    *world.published.lock() = with(key_set(2), json!({"too_large": "x".repeat(1 << 20)}));
    for _ in 0..2 {
        world.clock.advance(REFRESH_AFTER);
        assert_eq!((world.signed_by(1).await, world.signed_by(2).await), (Ok(()), Err(Refusal::NoSigningKey)));
    }
    world.clock.advance(KEYS_AGE_MAX);
    assert_eq!(world.signed_by(1).await, Err(Refusal::NoSigningKey));
    *world.published.lock() = key_set(1);
    world.clock.advance(FETCH_PAUSE);
    assert_eq!(world.signed_by(1).await, Ok(()));
}

#[test]
fn a_mistake_is_rejected_with_its_reason() {
    for (changes, expected) in [
        (json!({"issuer": ""}), "oidc entry 1: issuer is required"),
        (json!({"issuer": "id.example"}), "issuer is not a URL"),
        (json!({"issuer": "http://id.example"}), "issuer must use https"),
        (json!({"jwks_url": "https://user:secret@id.example"}), "jwks_url must not hold credentials"),
        (json!({"audience": ""}), "audience is required"),
        (json!({"audience": []}), "audience is required"),
        (json!({"algorithms": ["HS256"]}), "HS256"),
        (json!({"role_mapping": {}}), "role_mapping are required"),
        (json!({"tenants_claim": ""}), "tenants_claim is required"),
    ] {
        let error = providers(&[entry(changes)]).unwrap_err();
        assert!(error.contains(expected), "{expected}: {error}");
    }
    assert!(providers(&[entry(json!({})), entry(json!({}))]).unwrap_err().contains("listed twice"));
}

#[test]
fn a_mistake_in_claim_grants_is_rejected_with_its_reason() {
    let grant = |role, tenant| json!([{"roles": [role], "tenants": [tenant]}]);
    for (claims, grants, expected) in [
        (json!({}), grant("read", "a"), "claim_grants entry 1: it needs claims"),
        (json!({"groups": null}), grant("read", "a"), "each with a value"),
        (json!({"groups": "a"}), json!([]), "and grants"),
        (json!({"groups": "a"}), grant("read", "{tenant}"), "in claims once"),
        (json!({"groups": "{tenant}"}), grant("read", "*"), "in the tenants of a grant"),
        (json!({"groups": "{tenant}/{tenant}"}), grant("read", "{tenant}"), "in claims once"),
        (json!({"groups": "{tenant}"}), grant("operator", "{tenant}"), "whole cluster"),
        (json!({"groups": "{tenant}"}), grant("read", "team-{tenant}"), "does not match"),
    ] {
        let error = providers(&[entry(json!({"claim_grants": [{"claims": claims, "grants": grants}]}))]).unwrap_err();
        assert!(error.contains(expected), "{expected}: {error}");
    }
}
