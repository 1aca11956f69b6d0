use pharos_http_client::cloud::Clouds;
use pharos_test_server::{TestServer, respond};

use super::*;
use crate::send::testing::{SentRequests, TestContext, message, test_context};

const KEYS: &str = "sigv4: {region: eu-west-1, access_key: AK, secret_key: SK";
const ACCEPTED: (u16, &str) = (200, "<PublishResponse><MessageId>1</MessageId></PublishResponse>");
const ARN: &str = "arn:aws:sns:eu-west-1:1:alerts";

/// Starts a mock of the AWS credential services. STS encodes the request and its signer in the key that it issues.
async fn aws() -> TestServer {
    const END: &str = "2030-01-01T00:00:00Z";
    TestServer::start_reading(|request, body| {
        let issued = |id| format!(r#"{{"AccessKeyId": "{id}", "SecretAccessKey": "S", "Expiration": "{END}"}}"#);
        let text = match request.uri.path() {
            "/sts.eu-west-1.amazonaws.com/" => {
                let form: BTreeMap<String, String> = form_urlencoded::parse(body).into_owned().collect();
                let fields = ["RoleSessionName", "ExternalId", "WebIdentityToken"].map(|name| form.get(name).cloned());
                let signature = request.headers.get("authorization").map(|value| value.to_str().unwrap());
                let signer = signature.and_then(|text| text.split(['=', '/']).nth(1)).map(str::to_owned);
                let id = fields.into_iter().chain([signer]).flatten().collect::<Vec<_>>().join("+");
                format!(
                    "<AccessKeyId>({id})</AccessKeyId><SecretAccessKey>RS</SecretAccessKey>\
                     <SessionToken>RT</SessionToken><Expiration>{END}</Expiration>"
                )
            }
            "/169.254.170.2/task" => issued("TASK"),
            path if path.ends_with("/security-credentials/role") => issued("INSTANCE"),
            _ => "role".to_owned(),
        };
        respond(200, "text/plain", text)
    })
    .await
}

/// Returns a context in which every AWS service, including the instance metadata, is the mock `aws`.
fn with_environment(aws: &TestServer, variables: &[(&str, &str)]) -> TestContext {
    let mut test_context = test_context();
    let variable = |name: &str| variables.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned());
    test_context.options.clouds = Clouds::at(aws.url("/"), variable);
    test_context
}

fn form(sent: &SentRequests, request: usize) -> BTreeMap<String, String> {
    form_urlencoded::parse(sent.texts[request].as_bytes()).into_owned().collect()
}

/// Returns the access key id in a request's signature.
fn signer(sent: &SentRequests, request: usize) -> &str {
    let signature = sent.header(request, "authorization");
    signature.split(['=', '/']).nth(1).unwrap_or_default()
}

#[tokio::test]
async fn a_topic_gets_a_signed_message() {
    let receiver =
        format!("sns_configs: [{{{KEYS}}}, topic_arn: '{ARN}', subject: S, message: M, attributes: {{a: b}}}}]");
    let sent = test_context().send_to(&receiver, &message(1), &[ACCEPTED]).await;
    assert_eq!(sent.requested, ["POST https://sns.eu-west-1.amazonaws.com/"]);
    assert_eq!(signer(&sent, 0), "AK");
    let fields = [
        ("Action", "Publish"),
        ("Version", "2010-03-31"),
        ("TopicArn", ARN),
        ("Subject", "S"),
        ("Message", "M"),
        ("MessageAttributes.entry.1.Name", "a"),
        ("MessageAttributes.entry.1.Value.DataType", "String"),
        ("MessageAttributes.entry.1.Value.StringValue", "b"),
    ];
    assert_eq!(form(&sent, 0), fields.map(|(key, value)| (key.to_owned(), value.to_owned())).into());
    assert_eq!(sent.send_result, SendResult::accepted());
}

#[tokio::test]
async fn long_messages_are_truncated_and_marked() {
    for (to, message_chars) in [("phone_number: '+491'", 1600), ("target_arn: a", 262_144 - 101 - 19 - 2)] {
        let long = "x".repeat(300_000);
        let receiver = format!("sns_configs: [{{{KEYS}}}, {to}, subject: {}, message: {long}}}]", &long[..200]);
        let form = form(&test_context().send_to(&receiver, &message(1), &[ACCEPTED]).await, 0);
        assert_eq!((form["Subject"].chars().count(), form["Message"].chars().count()), (99, message_chars));
        assert_eq!(form["MessageAttributes.entry.1.Name"], "truncated");
    }
}

#[tokio::test]
async fn attributes_count_towards_the_size_limit() {
    for (text_bytes, value_bytes) in [(300_000, 1), (262_140, 10), (200_000, 100_000), (200_000, 300_000)] {
        let text = "x".repeat(text_bytes);
        let value = "y".repeat(value_bytes);
        let receiver = format!(
            "sns_configs: [{{{KEYS}}}, target_arn: a, subject: S, message: {text}, attributes: {{a: {value}}}}}]"
        );
        let form = form(&test_context().send_to(&receiver, &message(1), &[ACCEPTED]).await, 0);
        let counted = form.iter().filter(|(key, _)| key.starts_with("Message") || *key == "Subject");
        assert_eq!(counted.map(|(_, value)| value.len()).sum::<usize>(), 262_144, "{text_bytes} {value_bytes}");
        assert_eq!(form["MessageAttributes.entry.2.Name"], "truncated");
    }
}

/// An alert can be resolved within the five minutes in which a FIFO topic deduplicates messages.
#[tokio::test]
async fn ordered_topics_drop_only_repetitions() {
    let receiver = format!("sns_configs: [{{{KEYS}}}, topic_arn: '{ARN}.fifo'}}]");
    let mut ids = Vec::new();
    let mut groups = Vec::new();
    for firing in [1, 1, 0] {
        let form = form(&test_context().send_to(&receiver, &message(firing), &[ACCEPTED]).await, 0);
        ids.push(form["MessageDeduplicationId"].clone());
        groups.push(form["MessageGroupId"].clone());
    }
    assert!(ids[0] == ids[1] && ids[1] != ids[2], "{ids:?}");
    assert!(groups[0] == groups[2] && ids[0].len() <= 128, "{groups:?}");
}

#[tokio::test]
async fn roles_containers_and_instances_provide_keys() {
    let aws = aws().await;
    let web_identity = [("AWS_ROLE_ARN", "arn:w"), ("AWS_WEB_IDENTITY_TOKEN_FILE", "/token")];
    for (variables, sigv4, expected) in [
        (&[][..], "", "INSTANCE"),
        (&[("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/task")], "", "TASK"),
        (&[], "access_key: AK, secret_key: SK, role_arn: 'arn:r', external_id: E", "(alertmanager+E+AK)"),
        (&web_identity, "", "(alertmanager+W)"),
        (&web_identity, "role_arn: 'arn:r'", "(alertmanager+(alertmanager+W))"),
    ] {
        let test_context = with_environment(&aws, variables);
        test_context.files.write("/token", "W");
        let receiver = format!("sns_configs: [{{sigv4: {{region: eu-west-1, {sigv4}}}, topic_arn: '{ARN}'}}]");
        let sent = test_context.send_to(&receiver, &message(1), &[ACCEPTED]).await;
        assert_eq!(sent.send_result, SendResult::accepted());
        assert_eq!(signer(&sent, 0), expected);
        assert_eq!(sent.header(0, "x-amz-security-token"), if expected.starts_with('(') { "RT" } else { "" });
    }
}

#[tokio::test]
async fn a_notification_without_credentials_is_retried() {
    let receiver = format!("sns_configs: [{{sigv4: {{region: eu-west-1}}, topic_arn: '{ARN}'}}]");
    let test_context = with_environment(&aws().await, &[("AWS_EC2_METADATA_DISABLED", "true")]);
    let sent = test_context.send_to(&receiver, &message(1), &[ACCEPTED]).await;
    assert!(sent.requested.is_empty() && matches!(sent.send_result, SendResult::Later { .. }), "{sent:?}");
}

#[tokio::test]
async fn keys_are_found_where_other_tools_find_them() {
    let aws = aws().await;
    let receiver = |sigv4: &str| format!("sns_configs: [{{sigv4: {{{sigv4}}}, topic_arn: '{ARN}'}}]");
    let keys =
        [("AWS_ACCESS_KEY_ID", "EK"), ("AWS_SECRET_ACCESS_KEY", "ES"), ("AWS_REGION", "cn-north-1"), ("HOME", "/h")];
    let profiles = "[default]\naws_access_key_id = DK\naws_secret_access_key = DS\n\n[p]\naws_access_key_id=PK\naws_secret_access_key=PS\n";
    for (variables, sigv4, signer_name) in [
        (&keys[..], "", "EK"),
        (&keys[..], "profile: p", "PK"),
        (&keys[2..], "", "DK"),
        (&keys[..], "access_key: AK, secret_key: SK", "AK"),
    ] {
        let test_context = with_environment(&aws, variables);
        test_context.files.write("/h/.aws/credentials", profiles);
        let sent = test_context.send_to(&receiver(sigv4), &message(1), &[ACCEPTED]).await;
        assert_eq!(signer(&sent, 0), signer_name);
        assert_eq!(sent.requested, ["POST https://sns.cn-north-1.amazonaws.com.cn/"]);
    }
}

#[tokio::test]
async fn throttling_is_retried_and_an_invalid_parameter_is_not() {
    let receiver = format!("sns_configs: [{{{KEYS}}}, topic_arn: '{ARN}'}}]");
    for (code, again) in [("Throttling", true), ("InvalidParameter", false)] {
        let text = format!("<ErrorResponse><Error><Code>{code}</Code></Error></ErrorResponse>");
        let sent = test_context().send_to(&receiver, &message(1), &[(400, &text)]).await;
        assert_eq!(matches!(sent.send_result, SendResult::Later { .. }), again, "{:?}", sent.send_result);
    }
}
