//! Tests of request parsing and validation. Each expected error is the one that a real Alertmanager returns.

use axum::response::IntoResponse as _;
use http::{HeaderMap, HeaderValue, header};
use http_body_util::BodyExt as _;
use pharos_alertmanager::alerts::UtcOffsets;
use pharos_alertmanager::matcher::Grammar;
use pharos_alertmanager::mute::silence::PostedSilence;
use serde_json::{Value, json};

use super::super::params::Params;
use super::alerts::PostableAlert;
use super::import::KnownSilence;
use super::response::Rejection;
use super::silences::PostableSilence;
use super::{body, choice};

async fn shown(rejection: Rejection) -> (u16, Value) {
    let response = rejection.into_response();
    let status = response.status().as_u16();
    let body = response.into_body().collect().await.unwrap().to_bytes();
    (status, serde_json::from_slice(&body).unwrap_or_default())
}

fn json_headers() -> HeaderMap {
    HeaderMap::from_iter([(header::CONTENT_TYPE, HeaderValue::from_static("application/json; charset=utf-8"))])
}

fn silence(body: &str) -> Result<PostedSilence, Rejection> {
    let posted: Option<PostableSilence> = body::parse(&json_headers(), body.as_bytes(), "silence")?;
    posted.unwrap_or_default().posted(Grammar::Either)
}

fn alerts(headers: &HeaderMap, body: &str) -> Result<usize, Rejection> {
    let posted: Option<Vec<Option<PostableAlert>>> = body::parse(headers, body.as_bytes(), "alerts")?;
    let posted = posted.unwrap_or_default().into_iter().enumerate();
    let posted = posted.map(|(at, alert)| alert.unwrap_or_default().posted(at)).collect::<Result<Vec<_>, _>>()?;
    Ok(posted.len())
}

#[tokio::test]
async fn silences_to_be_taken_over_have_an_id_and_a_time() {
    let whole = json!({
        "id": "5c3a9f2e-6a0e-4f0b-9d52-0b8c1f6e7a11", "status": {"state": "active"}, "updatedAt": "2026-01-01T00:00:01Z",
        "matchers": [{"name": "a", "value": "b", "isRegex": true, "isEqual": false}], "startsAt": "2026-01-01T00:00:00Z",
        "endsAt": "2027-01-01T00:00:00Z", "createdBy": "ann", "comment": "c", "annotations": {"x": "y"}
    });
    let read = |silence: &Value| {
        let known: Vec<KnownSilence> =
            body::parse(&json_headers(), json!([silence]).to_string().as_bytes(), "silences")?;
        known.into_iter().next().unwrap().complete(Grammar::Either)
    };
    let silence = read(&whole).unwrap();
    let seen = serde_json::to_value(pharos_alertmanager::api::silence(&silence, silence.updated_at)).unwrap();
    let mut expected = whole.clone();
    for time in ["updatedAt", "startsAt", "endsAt"] {
        expected[time] = json!(whole[time].as_str().unwrap().replace('Z', ".000Z"));
    }
    assert_eq!(seen, expected);
    for field in ["id", "updatedAt", "endsAt"] {
        let mut lacking = whole.clone();
        lacking.as_object_mut().unwrap().remove(field);
        let message = format!("{field} in body is required");
        assert_eq!(shown_rejection(read(&lacking)).await, (422, json!({"code": 602, "message": message})));
    }
}

async fn shown_rejection<T: std::fmt::Debug>(result: Result<T, Rejection>) -> (u16, Value) {
    shown(result.unwrap_err()).await
}

#[tokio::test]
async fn an_incomplete_silence_is_refused_with_the_missing_field() {
    let whole = json!({
        "matchers": [{"name": "a", "value": "b", "isRegex": false}], "startsAt": "2026-01-01T00:00:00Z",
        "endsAt": "2027-01-01T00:00:00Z", "createdBy": "", "comment": ""
    });
    assert_eq!(silence(&whole.to_string()).unwrap().matchers[0].to_string(), r#"a="b""#);
    let with = |field: &str, value: Value| {
        let mut changed = whole.clone();
        changed[field] = value;
        changed.to_string()
    };
    let required = |field: &str| (422, json!({"code": 602, "message": format!("{field} in body is required")}));
    for (body, expected) in [
        ("null".to_owned(), required("comment")),
        ("{}".to_owned(), required("comment")),
        (with("createdBy", Value::Null), required("createdBy")),
        (with("endsAt", Value::Null), required("endsAt")),
        (with("startsAt", Value::Null), required("startsAt")),
        (with("matchers", Value::Null), required("matchers")),
        (with("matchers", json!([{"name": "a"}])), required("matchers.0.isRegex")),
        (
            with("matchers", json!([])),
            (422, json!({"code": 612, "message": "matchers in body should have at least 1 items"})),
        ),
        (
            with("matchers", json!([{"name": "a", "value": "(", "isRegex": true}])),
            (
                400,
                json!(
                    "invalid silence: invalid label matcher 0 in set 0: invalid regular expression \"(\": error parsing regexp: missing closing ): `(`"
                ),
            ),
        ),
    ] {
        assert_eq!(shown(silence(&body).unwrap_err()).await, expected, "{body}");
    }
}

#[tokio::test]
async fn alerts_are_refused_as_the_schema_has_it() {
    let json = json_headers();
    assert_eq!(alerts(&json, r#"[{"labels": {"a": "b"}, "startsAt": "", "more": 1}] x"#), Ok(1));
    assert_eq!((alerts(&json, "[]"), alerts(&json, "null")), (Ok(0), Ok(0)));
    for (body, status, code, message) in [
        ("", 422, 602, "alerts in body is required"),
        ("[{}]", 422, 602, "0.labels in body is required"),
        (r#"[{"labels": {}}, {"labels": null}]"#, 422, 602, "1.labels in body is required"),
        ("{", 400, 400, "parsing alerts body from \"\" failed, because "),
        (r#"[{"labels": {"a": 1}}]"#, 400, 400, "parsing alerts body from \"\" failed, because "),
        (
            r#"[{"labels": {}, "endsAt": "soon"}]"#,
            400,
            400,
            "parsing alerts body from \"\" failed, because \"soon\" is no",
        ),
        (
            r#"[{"labels": {}, "generatorURL": "no url"}]"#,
            422,
            601,
            "0.generatorURL in body must be of type uri: \"no url\"",
        ),
    ] {
        let (is, response) = shown(alerts(&json, body).unwrap_err()).await;
        assert_eq!((is, &response["code"]), (status, &json!(code)), "{body}");
        assert!(response["message"].as_str().unwrap().starts_with(message), "{response}");
    }
    let (status, response) = shown(alerts(&HeaderMap::new(), "[]").unwrap_err()).await;
    let message = r#"unsupported media type "application/octet-stream", only [application/json] are allowed"#;
    assert_eq!((status, response), (415, json!({"code": 415, "message": message})));
}

#[tokio::test]
async fn filters_are_read_and_switches_are_never_wrong() {
    let read = |query: &str| choice::of_alerts(&Params::of(query), Grammar::Either);
    let chosen =
        read("filter=a%3Db&filter=c%3D~d&receiver=x.*&active=false&silenced=maybe&inhibited=YES&muted=").unwrap();
    assert_eq!((chosen.matchers.len(), chosen.receiver.is_some()), (2, true));
    assert_eq!((chosen.active, chosen.silenced, chosen.inhibited, chosen.muted), (false, false, true, true));
    for (query, text) in [
        ("filter=a", "bad matcher format: a"),
        ("receiver=(", "failed to parse receiver param: error parsing regexp: missing closing ): `^(?:()$`"),
        ("receiver_matchers=a", "failed to parse receiver_matchers param: bad matcher format: a"),
    ] {
        assert_eq!(shown(read(query).unwrap_err()).await, (400, json!(text)), "{query}");
    }
}

#[test]
fn keys_match_in_any_case_and_may_be_repeated() {
    let body = r#"{"Labels": {"alertname": "A", "Job": "x"}, "LABELS": {"b": "c"}, "generatorUrl": "/a",
        "GeneratorURL": "/b", "StartsAt": "1970-01-01T01:00:01+01:00"}"#;
    let alert: PostableAlert = body::parse(&json_headers(), body.as_bytes(), "alerts").unwrap();
    let alert = alert.posted(0).unwrap();
    assert_eq!(alert.labels.keys().collect::<Vec<_>>(), ["Job", "alertname", "b"]);
    assert_eq!((alert.generator_url.as_str(), alert.starts_at), ("/b", Some(1000)));
    assert_eq!((alert.offsets.start_minutes, alert.offsets.end_minutes), (60, UtcOffsets::LOCAL));
    let body = r#"{"Matchers": [{"Name": "a", "Value": "b", "IsRegex": true}], "StartsAt": "2026-01-01T00:00:00Z",
        "EndsAt": "2027-01-01T00:00:00Z", "CreatedBy": "ann", "Comment": ""}"#;
    assert_eq!(silence(body).unwrap().matchers[0].to_string(), r#"a=~"b""#);
}
