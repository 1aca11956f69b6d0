use super::*;
use crate::send::testing::{SentRequests, TestContext, message, test_context};

const KEYS: &str = "sigv4: {region: eu-west-1, access_key: AK, secret_key: SK";
const ACCEPTED: (u16, &str) = (200, "<PublishResponse><MessageId>1</MessageId></PublishResponse>");
const SESSION: (u16, &str) = (
    200,
    "<AssumeRoleResponse><Credentials><AccessKeyId>RK</AccessKeyId><SecretAccessKey>RS</SecretAccessKey>\
     <SessionToken>RT</SessionToken><Expiration>2030-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleResponse>",
);
const ARN: &str = "arn:aws:sns:eu-west-1:1:alerts";

fn with_environment(variables: &[(&str, &str)]) -> TestContext {
    let mut test_context = test_context();
    test_context.options.environment =
        variables.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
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
    assert_eq!(sent.asked, ["POST https://sns.eu-west-1.amazonaws.com/"]);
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
async fn what_is_too_long_is_cut_and_says_so() {
    for (to, message_chars) in [("phone_number: '+491'", 1600), ("target_arn: a", 262_144 - 2)] {
        let long = "x".repeat(300_000);
        let receiver = format!("sns_configs: [{{{KEYS}}}, {to}, subject: {}, message: {long}}}]", &long[..200]);
        let form = form(&test_context().send_to(&receiver, &message(1), &[ACCEPTED]).await, 0);
        assert_eq!((form["Subject"].chars().count(), form["Message"].chars().count()), (99, message_chars));
        assert_eq!(form["MessageAttributes.entry.1.Name"], "truncated");
    }
}

/// An alert can be resolved within the five minutes in which a FIFO topic deduplicates messages.
#[tokio::test]
async fn ordered_topics_drop_only_repetitions() {
    let receiver = format!("sns_configs: [{{{KEYS}}}, topic_arn: '{ARN}.fifo'}}]");
    let (mut ids, mut groups) = (Vec::new(), Vec::new());
    for firing in [1, 1, 0] {
        let form = form(&test_context().send_to(&receiver, &message(firing), &[ACCEPTED]).await, 0);
        ids.push(form["MessageDeduplicationId"].clone());
        groups.push(form["MessageGroupId"].clone());
    }
    assert!(ids[0] == ids[1] && ids[1] != ids[2], "{ids:?}");
    assert!(groups[0] == groups[2] && ids[0].len() <= 128, "{groups:?}");
}

#[tokio::test]
async fn a_role_gives_keys_for_a_while() {
    let role = "role_arn: 'arn:aws:iam::1:role/r', external_id: E}";
    let receiver = format!("sns_configs: [{{{KEYS}, {role}, topic_arn: '{ARN}'}}]");
    let sent = test_context().send_to(&receiver, &message(1), &[SESSION, ACCEPTED]).await;
    assert_eq!(sent.asked, ["POST https://sts.eu-west-1.amazonaws.com/", "POST https://sns.eu-west-1.amazonaws.com/"]);
    assert_eq!((signer(&sent, 0), signer(&sent, 1)), ("AK", "RK"));
    assert_eq!(sent.header(1, "x-amz-security-token"), "RT");
    let form = form(&sent, 0);
    assert_eq!(
        (&*form["Action"], &*form["ExternalId"], &*form["RoleSessionName"]),
        ("AssumeRole", "E", "alertmanager")
    );
    assert_eq!(sent.send_result, SendResult::accepted());
}

#[tokio::test]
async fn keys_are_found_where_other_tools_find_them() {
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
        let test_context = with_environment(variables);
        test_context.files.write("/h/.aws/credentials", profiles);
        let sent = test_context.send_to(&receiver(sigv4), &message(1), &[ACCEPTED]).await;
        assert_eq!(signer(&sent, 0), signer_name);
        assert_eq!(sent.asked, ["POST https://sns.cn-north-1.amazonaws.com.cn/"]);
    }
    let test_context = with_environment(&[
        ("AWS_ROLE_ARN", "arn:r"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", "/token"),
        ("AWS_REGION", "eu-west-1"),
    ]);
    test_context.files.write("/token", "W");
    let sent = test_context.send_to(&receiver(""), &message(1), &[SESSION, ACCEPTED]).await;
    assert_eq!((sent.header(0, "authorization"), signer(&sent, 1)), ("", "RK"));
    assert_eq!(form(&sent, 0)["WebIdentityToken"], "W");
}

#[tokio::test]
async fn a_refusal_for_a_while_is_none_for_good() {
    let receiver = format!("sns_configs: [{{{KEYS}}}, topic_arn: '{ARN}'}}]");
    for (code, again) in [("Throttling", true), ("InvalidParameter", false)] {
        let text = format!("<ErrorResponse><Error><Code>{code}</Code></Error></ErrorResponse>");
        let sent = test_context().send_to(&receiver, &message(1), &[(400, &text)]).await;
        assert_eq!(matches!(sent.send_result, SendResult::Later { .. }), again, "{:?}", sent.send_result);
    }
}
