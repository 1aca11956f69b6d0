//! Tests of the HTTP sender against loopback servers: the parts of a request that all integrations share, and the
//! handling of each kind of failure.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use http::header::LOCATION;
use pharos_test_server::{TestServer, redirect, respond, streamed};
use tokio::net::TcpListener;

use super::*;
use crate::deliver::lease::ATTEMPT_MAX;
use crate::send::testing::{TestContext, message, test_context};

/// Makes one attempt with a webhook sender from [`crate::send::sender`].
async fn attempt(test_context: &TestContext, config: &str) -> SendResult {
    test_context.sender(&format!("webhook_configs: [{{{config}}}]")).unwrap().send(&message(1)).await
}

async fn ok_server() -> TestServer {
    TestServer::start(|_| respond(200, "text/plain", "ok")).await
}

fn reason(send_result: &SendResult) -> Option<FailureReason> {
    send_result.failure().map(|failure| failure.reason)
}

#[tokio::test]
async fn services_know_the_alertmanager_and_the_flush() {
    let server = ok_server().await;
    assert_eq!(attempt(&test_context(), &format!("url: '{}'", server.url("/"))).await, SendResult::accepted());
    for (name, value) in
        [("user-agent", "Alertmanager/0.35.1"), ("idempotency-key", "key"), ("content-type", "application/json")]
    {
        assert_eq!(server.last_header(name), value);
    }
}

#[tokio::test]
async fn a_redirect_counts_as_success_only_if_it_keeps_the_message_or_points_to_its_result() {
    for (status, location, requests, is_accepted) in [
        (301, "/end", "POST /hook", false),
        (302, "/end", "POST /hook, GET /end", true),
        (302, "/missing", "POST /hook, GET /missing", false),
        (302, "/hook?done", "POST /hook, GET /hook?done", true),
        (302, "/hook/", "POST /hook", false),
        (302, "https://HOST/hook", "POST /hook", false),
        (303, "/end", "POST /hook", true),
        (303, "/hook/", "POST /hook", false),
        (307, "/end", "POST /hook, POST /end", true),
        (308, "/end", "POST /hook, POST /end", true),
    ] {
        let server = TestServer::start(move |request| match request.uri.path() {
            "/hook" if request.method == Method::POST => {
                let mut response = redirect(location.replace("HOST", request.headers["host"].to_str().unwrap()));
                *response.status_mut() = StatusCode::from_u16(status).unwrap();
                response
            }
            "/missing" => respond(404, "text/plain", ""),
            _ => respond(200, "text/plain", ""),
        })
        .await;
        let send_result = attempt(&test_context(), &format!("url: '{}'", server.url("/hook"))).await;
        assert_eq!(send_result == SendResult::accepted(), is_accepted, "{status} {location}");
        assert!(is_accepted || matches!(send_result, SendResult::Rejected(_)), "{status} {location}");
        let received: Vec<_> = server.requests().iter().map(|it| format!("{} {}", it.method, it.uri)).collect();
        assert_eq!(received.join(", "), requests, "{status} {location}");
        assert!(server.requests().iter().all(|request| request.headers.get(LOCATION).is_none()));
    }
}

async fn redirecting_server(status: StatusCode) -> TestServer {
    TestServer::start(move |_| {
        let mut response = redirect("/next");
        *response.status_mut() = status;
        response
    })
    .await
}

#[tokio::test]
async fn see_other_is_a_success_for_services_that_read_the_body() {
    let server = redirecting_server(StatusCode::SEE_OTHER).await;
    for (key, settings) in [("slack", "channel: c"), ("telegram", "bot_token: t, chat_id: 1")] {
        let receiver = format!("{key}_configs: [{{api_url: '{}', {settings}}}]", server.url("/hook"));
        assert_eq!(test_context().sender(&receiver).unwrap().send(&message(1)).await, SendResult::accepted(), "{key}");
    }
    assert_eq!(server.requests().len(), 2);
}

#[tokio::test]
async fn a_redirect_loop_is_not_retried() {
    let server = redirecting_server(StatusCode::TEMPORARY_REDIRECT).await;
    let send_result = attempt(&test_context(), &format!("url: '{}'", server.url("/hook"))).await;
    assert_eq!(send_result, SendResult::rejected(FailureReason::Other, "stopped after 10 redirects"));
}

#[tokio::test]
async fn the_delay_that_a_receiver_requests_is_honored() {
    let server = TestServer::start(|_| {
        let mut response = respond(429, "text/plain", "slowly");
        response.headers_mut().insert("retry-after", "17".parse().unwrap());
        response
    })
    .await;
    let send_result = attempt(&test_context(), &format!("url: '{}'", server.url("/"))).await;
    let SendResult::Later { retry_after, failure } = send_result else { panic!("{send_result:?}") };
    assert_eq!((retry_after, failure.reason), (Some(Duration::from_secs(17)), FailureReason::RateLimited));
    assert_eq!(failure.message, "unexpected status code 429: slowly");
}

#[tokio::test(start_paused = true)]
async fn whoever_says_nothing_has_a_limit() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", silent.local_addr().unwrap());
    let send_result = attempt(&test_context(), &format!("url: '{url}', timeout: 20s")).await;
    assert_eq!(send_result, SendResult::unknown(FailureReason::ContextDeadlineExceeded, "no response within 20s"));
}

#[tokio::test(start_paused = true)]
async fn a_status_counts_though_its_body_never_ends() {
    let server = TestServer::start(|_| {
        let letter = futures::stream::iter([Bytes::from_static(b"a")]);
        streamed("text/plain", letter.chain(futures::stream::pending()))
    })
    .await;
    let test_context = test_context();
    let config = format!("url: '{}'", server.url("/"));
    let send_result = tokio::time::timeout(ATTEMPT_MAX, attempt(&test_context, &config)).await;
    assert_eq!(send_result.ok(), Some(SendResult::accepted()), "before the attempt is cut");
}

/// Uses a multi-threaded runtime, as a node does.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_message_is_written_aside_of_other_tasks() {
    let server = ok_server().await;
    assert_eq!(attempt(&test_context(), &format!("url: '{}'", server.url("/"))).await, SendResult::accepted());
}

#[tokio::test]
async fn an_endless_response_is_read_to_its_limit() {
    let server = TestServer::start(|_| {
        let letters = Bytes::from(vec![b'a'; 1000]);
        streamed("text/plain", futures::stream::repeat(letters))
    })
    .await;
    assert_eq!(attempt(&test_context(), &format!("url: '{}'", server.url("/"))).await, SendResult::accepted());
}

#[tokio::test]
async fn a_broken_connection_has_an_unknown_outcome_and_a_refused_one_is_retried() {
    let closing = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = closing.local_addr().unwrap();
    let accepting = tokio::spawn(async move {
        let (mut stream, _) = closing.accept().await.unwrap();
        // Read the beginning of the request, then close the connection.
        tokio::io::AsyncReadExt::read_exact(&mut stream, &mut [0; 100]).await.unwrap();
    });
    let config = format!("url: 'http://{address}/T0/secret'");
    let broken = attempt(&test_context(), &config).await;
    accepting.await.unwrap();
    assert!(matches!(broken, SendResult::Unknown(_)), "{broken:?}");
    let rejected = attempt(&test_context(), &config).await;
    assert!(matches!(rejected, SendResult::Later { .. }), "{rejected:?}");
    let failure = rejected.failure().unwrap();
    assert_eq!(failure.message, "dial tcp <secret>: connect: connection refused");
}

#[tokio::test]
async fn errors_have_neither_addresses_nor_secrets() {
    let server =
        TestServer::start(|request| respond(404, "text/plain", format!("no {} at {:?}", request.uri, request.headers)))
            .await;
    let send_result = attempt(&test_context(), &format!("url: '{}'", server.url("/services/T0/key?token=abc"))).await;
    let text = format!("{send_result:?}");
    assert!(text.contains("no <secret>?<secret> at"), "{text}");
    assert!(!["T0", "key?", "abc", "127.0.0.1"].iter().any(|secret| text.contains(secret)), "{text}");
}

#[tokio::test]
async fn files_with_secrets_are_read_at_each_attempt() {
    let test_context = test_context();
    let server = ok_server().await;
    let config = "url_file: /url, http_config: {authorization: {credentials_file: /token}}";
    let sender = test_context.sender(&format!("webhook_configs: [{{{config}}}]")).unwrap();
    let missing = sender.send(&message(1)).await;
    assert!(matches!(missing, SendResult::Later { .. }), "{missing:?}");
    test_context.files.write("/url", format!("{}\n", server.url("/first")));
    let missing = sender.send(&message(1)).await;
    assert!(matches!(missing, SendResult::Later { .. }), "{missing:?}");
    test_context.files.write("/token", "one\n");
    assert_eq!(sender.send(&message(1)).await, SendResult::accepted());
    test_context.files.write("/url", server.url("/second").as_str());
    assert_eq!(sender.send(&message(1)).await, SendResult::accepted());
    let paths: Vec<_> = server.requests().iter().map(|request| request.uri.path().to_owned()).collect();
    assert_eq!(paths, ["/first", "/second"]);
    assert_eq!(server.last_header("authorization"), "Bearer one");
}

#[derive(Debug)]
struct Silent;

impl Service for Silent {
    fn requests(&self, _: &Renderer<'_>) -> Result<Vec<Request>, SendResult> {
        Ok(Vec::new())
    }
}

#[tokio::test]
async fn a_service_that_sends_no_request_succeeds() {
    let options = test_context().options;
    let context = SenderContext::new("webhook", &Default::default(), &options);
    let client = client(None, &options).unwrap();
    let sender = HttpSender::new(Box::new(Silent), client, GoDuration::default(), context);
    assert_eq!(sender.send(&message(1)).await, SendResult::accepted());
}

#[tokio::test]
async fn a_url_that_is_not_http_is_rejected() {
    let test_context = test_context();
    for url in ["file:///etc/passwd", "here"] {
        test_context.files.write("/url", url);
        let send_result = attempt(&test_context, "url_file: /url").await;
        assert!(matches!(send_result, SendResult::Rejected(_)), "{send_result:?}");
        assert_eq!(reason(&send_result), Some(FailureReason::Other));
    }
}
