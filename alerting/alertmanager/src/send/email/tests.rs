use std::sync::Arc;

use super::*;
use crate::config::Integration;
use crate::send::FailureReason;
use crate::send::smtp::testing::{CLOSE, HANG, MailServer, ServerBehavior};
use crate::send::testing::{TestContext, integration, message, test_context};
use crate::template::Templates;

fn config(port: u16, more: &str) -> Email {
    let integration = integration(&format!(
        "email_configs: [{{smarthost: '127.0.0.1:{port}', from: 'Pharos <am@example.org>', headers: {{subject: Down}}, \
         html: <b>a</b>, tls_config: {{ca_file: /ca}}, {more}}}]"
    ));
    let Integration::Email(config) = integration else { panic!("{integration:?}") };
    *config
}

/// Creates a sender with the additional configuration lines in `more`, which trusts `certificate`.
fn mail_with(port: u16, certificate: &str, more: &str) -> (TestContext, Box<dyn Sender>) {
    let config = config(port, more);
    let test_context = test_context();
    test_context.files.write("/ca", certificate);
    let context = SenderContext::new("email", &Arc::new(Templates::default()), &test_context.options);
    (test_context, sender(&config, context).unwrap())
}

fn mail(server: &MailServer, more: &str) -> (TestContext, Box<dyn Sender>) {
    mail_with(server.port, &server.certificate, more)
}

/// Sends an email. Returns the commands that the server received, without the email itself, and the result.
async fn converse(manners: ServerBehavior, more: &str) -> (String, SendResult) {
    let server = MailServer::start(manners).await;
    let send_result = mail(&server, more).1.send(&message(1)).await;
    let received = server.received();
    let envelope = received.iter().position(|line| line == "DATA").map_or(received.len(), |data| data + 1);
    (received[..envelope].join("|"), send_result)
}

const USER: &str = "to: a@example.org, auth_username: u, auth_password: p, auth_secret: s";

#[tokio::test]
async fn the_configured_server_name_is_sent_in_the_tls_handshake() {
    let manners = ServerBehavior { has_implicit_tls: false, extensions: vec!["STARTTLS"], responses: vec![] };
    let server = MailServer::start(manners).await;
    let test_context = test_context();
    let receiver = format!(
        "email_configs: [{{smarthost: '127.0.0.1:{}', from: a@example.org, to: b@example.org, \
         tls_config: {{server_name: mail.example, insecure_skip_verify: true}}}}]",
        server.port
    );
    assert_eq!(test_context.sender(&receiver).unwrap().send(&message(1)).await, SendResult::accepted());
    assert!(server.received().contains(&"(TLS for mail.example)".to_owned()), "{:?}", server.received());
}

#[tokio::test]
async fn the_server_says_how_to_log_in() {
    for (has_implicit_tls, extensions, more, received) in [
        (
            false,
            vec!["STARTTLS", "AUTH PLAIN LOGIN"],
            "require_tls: true",
            "EHLO localhost|STARTTLS|(TLS)|EHLO localhost|AUTH PLAIN AHUAcA==",
        ),
        (true, vec!["AUTH LOGIN PLAIN"], "force_implicit_tls: true, hello: me", "EHLO me|AUTH LOGIN|dQ==|cA=="),
        (
            false,
            vec!["STARTTLS", "AUTH CRAM-MD5 PLAIN"],
            "require_tls: false",
            "EHLO localhost|AUTH CRAM-MD5|dSAzMTdmZTVlODIxZjY2YzIxZGRmZDMwMDc3MjhjNGYxYg==",
        ),
        (false, vec![], "require_tls: false", "EHLO localhost"),
    ] {
        let manners = ServerBehavior { has_implicit_tls, extensions, responses: vec![] };
        let (commands, send_result) = converse(manners, &format!("{USER}, {more}")).await;
        assert_eq!(commands, format!("{received}|MAIL FROM:<am@example.org>|RCPT TO:<a@example.org>|DATA"));
        assert_eq!(send_result, SendResult::accepted());
    }
}

#[tokio::test]
async fn secrets_are_sent_only_to_a_verified_server_and_are_masked_in_errors() {
    let (received, send_result) = converse(ServerBehavior::default(), USER).await;
    assert_eq!(received, "EHLO localhost");
    assert!(send_result.failure().unwrap().message.contains("does not offer STARTTLS"), "{send_result:?}");

    let extensions = vec!["STARTTLS", "AUTH PLAIN"];
    let server = MailServer::start(ServerBehavior { extensions, ..ServerBehavior::default() }).await;
    let other = MailServer::start(ServerBehavior::default()).await;
    let send_result = mail_with(server.port, &other.certificate, USER).1.send(&message(1)).await;
    assert_eq!(server.received(), ["EHLO localhost", "STARTTLS"]);
    assert!(send_result.failure().unwrap().message.contains("invalid peer certificate"), "{send_result:?}");

    let responses = vec![("AUTH", "535 what is AHUAcA==?")];
    let manners = ServerBehavior { has_implicit_tls: true, extensions: vec!["AUTH PLAIN"], responses };
    let (_, send_result) = converse(manners, &format!("{USER}, force_implicit_tls: true")).await;
    let text = "mail server refused login: 535 what is <secret>?";
    assert_eq!(send_result, SendResult::later(FailureReason::AuthError, text));
}

#[tokio::test]
async fn a_rejected_recipient_keeps_the_mail_from_nobody_else() {
    let more = "require_tls: false, to: 'a@example.org, b@example.org, C <c@example.org>'";
    let responses = vec![("RCPT TO:<b@", "550 no such user")];
    let server = MailServer::start(ServerBehavior { responses, ..ServerBehavior::default() }).await;
    let (test_context, mail) = mail(&server, more);
    assert_eq!(mail.send(&message(1)).await, SendResult::accepted());
    assert!(server.received().contains(&"DATA".to_owned()));
    assert_eq!(test_context.options.metrics.recipients_rejected.get(), 1);

    let responses = vec![("RCPT", "451 greylisted")];
    let (received, send_result) = converse(ServerBehavior { responses, ..ServerBehavior::default() }, more).await;
    assert!(!received.contains("DATA"), "{received}");
    assert_eq!(send_result, SendResult::later(FailureReason::Other, "mail server refused RCPT: 451 greylisted"));
}

/// Sends `message` to three recipients through a server that gives `reply` for the second. Returns the recipients that
/// were tried, the result, and how many were given up.
async fn with_reply(reply: &'static str, message: &Message) -> (String, SendResult, u64) {
    let server =
        MailServer::start(ServerBehavior { responses: vec![("RCPT TO:<b@", reply)], ..ServerBehavior::default() })
            .await;
    let (test_context, mail) = mail(&server, "require_tls: false, to: 'a@example.org, b@example.org, c@example.org'");
    let send_result = mail.send(message).await;
    let tried = server.received().iter().filter_map(|line| line.strip_prefix("RCPT TO:<")?.chars().next()).collect();
    (tried, send_result, test_context.options.metrics.recipients_rejected.get())
}

#[tokio::test]
async fn a_deferred_recipient_is_retried_alone() {
    for reply in ["450 greylisted", "451 lookup failed", "452 too many recipients"] {
        let (tried, send_result, given_up) = with_reply(reply, &message(1)).await;
        let SendResult::Partial { receiver_data, failure } = send_result else { panic!("{send_result:?}") };
        assert_eq!((&*tried, given_up), ("abc", 0));
        assert_eq!(failure.message, format!("mail server deferred b@example.org: {reply}"));

        let retry = Message { receiver_data: receiver_data.clone(), ..message(1) };
        let (tried, send_result, _) = with_reply(reply, &retry).await;
        assert!(tried == "b" && matches!(send_result, SendResult::Partial { .. }), "{tried}: {send_result:?}");
        assert_eq!(with_reply("250 fine", &retry).await, ("b".to_owned(), SendResult::accepted(), 0));
        assert_eq!(with_reply("550 no such user", &retry).await, ("b".to_owned(), SendResult::accepted(), 1));

        let an_hour_later = Message { now: retry.now + 3_600_000, ..retry };
        assert_eq!(with_reply(reply, &an_hour_later).await, ("b".to_owned(), SendResult::accepted(), 1));
        let other_alerts = Message { receiver_data, ..message(2) };
        assert_eq!(with_reply("250 fine", &other_alerts).await.0, "abc");
    }
}

/// Many servers accept at most 10 MB, which an email about a few thousand alerts exceeds.
#[tokio::test]
async fn a_mail_that_is_too_long_comes_short() {
    let responses = vec![(".", "552 5.3.4 message file too big")];
    let server = MailServer::start(ServerBehavior { responses, ..ServerBehavior::default() }).await;
    let send_result = mail(&server, "require_tls: false, to: a@example.org").1.send(&message(1)).await;
    let received = server.received().join("\n");
    let letters: Vec<_> = received.split("DATA\n").skip(1).collect();
    assert!(letters.len() == 2 && letters[0].contains("<b>a</b>"), "{received}");
    assert!(letters[1].contains("1 firing, 1 resolved."), "{received}");
    assert!(letters[1].replace("=\n", "").contains("http://am/#/alerts?receiver"), "{received}");
    assert!(matches!(send_result, SendResult::Later { .. }), "{send_result:?}");
}

#[tokio::test]
async fn a_mail_is_in_doubt_from_its_end_to_the_reply() {
    let more = "require_tls: false, to: a@example.org";
    for (responses, is_known) in [
        (vec![("MAIL", CLOSE)], true),
        (vec![("DATA", CLOSE)], true),
        (vec![(".", "554 spam")], true),
        (vec![(".", CLOSE)], false),
        (vec![(".", "hello")], false),
    ] {
        let (_, send_result) =
            converse(ServerBehavior { responses: responses.clone(), ..ServerBehavior::default() }, more).await;
        assert_eq!(matches!(send_result, SendResult::Later { .. }), is_known, "{responses:?}: {send_result:?}");
        assert_eq!(matches!(send_result, SendResult::Unknown(_)), !is_known, "{responses:?}: {send_result:?}");
    }
}

#[tokio::test]
async fn a_silent_server_has_one_limit() {
    for (at, is_known) in [("EHLO", true), (".", false)] {
        let server =
            MailServer::start(ServerBehavior { responses: vec![(at, HANG)], ..ServerBehavior::default() }).await;
        let (_, mail) = mail(&server, "require_tls: false, to: a@example.org");
        let attempt = tokio::spawn(async move { mail.send(&message(1)).await });
        server.hangs.notified().await;
        tokio::time::pause();
        let send_result = attempt.await.unwrap();
        tokio::time::resume();
        assert_eq!(matches!(send_result, SendResult::Later { .. }), is_known, "{send_result:?}");
        assert_eq!(send_result.failure().unwrap().reason, FailureReason::ContextDeadlineExceeded);
    }
}

#[tokio::test]
async fn no_server_is_contacted_without_an_address() {
    let server = MailServer::start(ServerBehavior::default()).await;
    for (from, to, text) in [
        ("a@example.org", "nobody", "parse 'to' addresses: \"nobody\" is not a valid email address"),
        ("a@example.org, b@example.org", "a@example.org", "must be exactly one 'from' address (got: 2)"),
    ] {
        let config = Email { from: from.to_owned(), to: to.to_owned(), ..config(server.port, "to: x") };
        let context = SenderContext::new("email", &Arc::new(Templates::default()), &test_context().options);
        let send_result = sender(&config, context).unwrap().send(&message(1)).await;
        assert_eq!(send_result, SendResult::rejected(FailureReason::Other, text));
    }
    assert!(server.received().is_empty());
}

#[test]
fn ports_have_numbers_or_names() {
    assert_eq!((port("2525"), port("submission")), (Ok(2525), Ok(587)));
    assert!(port("mail").is_err() && port("70000").is_err());
}
