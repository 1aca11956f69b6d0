//! The WeChat Work integration, which sends application messages. It caches the access token, because the service
//! limits how often tokens are issued.

use http::Method;
use parking_lot::Mutex;
use pharos_config::Secret;
use pharos_model::TimestampMs;
use serde_json::{Value, json};

use super::address::below;
use super::renderer::Renderer;
use super::request::{Request, Response, without_empty};
use super::service::Service;
use super::{Failure, FailureReason, SendResult};
use crate::config::Wechat;

/// The lifetime of a token if the response does not state one.
const TOKEN_SECONDS: i64 = 7200;
/// The longest exchange is a message with an expired token, a request for a new token, and the message again.
const REQUESTS_MAX: usize = 3;
/// Error codes that mean that a token has become invalid before its expiry. See
/// <https://developer.work.weixin.qq.com/document/path/90313>.
const TOKEN_INVALID: [i64; 2] = [40_014, 42_001];
/// Transient error codes: the service is busy, or its rate limit was exceeded.
const TRANSIENT_ERRORS: [i64; 2] = [-1, 45_009];

#[derive(Debug)]
pub(super) struct WechatClient {
    config: Wechat,
    /// The cached access token and its expiry time.
    token: Mutex<Option<(Secret, TimestampMs)>>,
}

impl WechatClient {
    pub(super) fn new(config: &Wechat) -> Self {
        Self { config: config.clone(), token: Mutex::default() }
    }

    fn token_request(&self, renderer: &Renderer<'_>) -> Result<Vec<Request>, SendResult> {
        let Wechat { api_secret, api_secret_file, corp_id, api_url, .. } = &self.config;
        let secret = renderer.secret_text("api_secret", api_secret.expose(), api_secret_file)?;
        let corp_id = renderer.secret_text("corp_id", corp_id, "")?;
        let mut url = below(api_url.as_ref(), "gettoken")?;
        url.query_pairs_mut().clear().append_pair("corpid", &corp_id).append_pair("corpsecret", &secret);
        Ok(vec![Request::new(Method::GET, url)])
    }

    fn message(&self, renderer: &Renderer<'_>, token: &Secret) -> Result<Vec<Request>, SendResult> {
        let config = &self.config;
        let default = Wechat::default();
        renderer.hide(token.expose());
        let mut url = below(config.api_url.as_ref(), "message/send")?;
        url.query_pairs_mut().append_pair("access_token", token.expose());
        let kind = &config.message_type;
        let body = without_empty(json!({
            "touser": renderer.name(&config.to_user, &default.to_user),
            "toparty": renderer.name(&config.to_party, &default.to_party),
            "totag": renderer.name(&config.to_tag, &default.to_tag),
            "agentid": renderer.name(&config.agent_id, &default.agent_id),
            "msgtype": kind,
            kind: { "content": renderer.text(&config.message, &default.message) },
            "safe": "0",
        }));
        Ok(vec![Request::post(url, &body)])
    }
}

impl Service for WechatClient {
    fn requests(&self, renderer: &Renderer<'_>) -> Result<Vec<Request>, SendResult> {
        let now = renderer.message.now;
        let token = self.token.lock().clone().filter(|(_, until)| now < *until);
        token.map_or_else(|| self.token_request(renderer), |(token, _)| self.message(renderer, &token))
    }

    fn send_result(&self, response: &Response) -> SendResult {
        if response.status != 200 {
            // The WeChat application does not produce other status codes, so the response came from something in front
            // of it.
            return match response.send_result() {
                SendResult::Rejected(failure) => SendResult::Later { retry_after: response.retry_after, failure },
                SendResult::Accepted { .. } => SendResult::later(FailureReason::Other, "unexpected status code"),
                send_result => send_result,
            };
        }

        let body = match response.json() {
            Ok(body) => body,
            Err(unknown) => return unknown,
        };
        let code = code(&body);
        if code == 0 {
            return SendResult::accepted();
        }

        let message = format!("error {code} from WeChat: {}", body["errmsg"].as_str().unwrap_or_default());
        if TRANSIENT_ERRORS.contains(&code) || TOKEN_INVALID.contains(&code) {
            let failure = Failure { reason: FailureReason::ServerError, message };
            return SendResult::Later { retry_after: response.retry_after, failure };
        }
        SendResult::rejected(FailureReason::ClientError, message)
    }

    fn next(&self, renderer: &Renderer<'_>, responses: &[Response]) -> Result<Vec<Request>, SendResult> {
        let Some(last) = responses.last() else { return self.requests(renderer) };
        let body: Value = serde_json::from_str(&last.body).unwrap_or_default();

        if let Some(token) = body["access_token"]
            .as_str()
            .filter(|token| last.status == 200 && !token.is_empty() && responses.len() < REQUESTS_MAX)
        {
            let seconds = body["expires_in"].as_i64().unwrap_or(TOKEN_SECONDS);
            let token = Secret::new(token);
            *self.token.lock() = Some((token.clone(), renderer.message.now + seconds * 1000));
            return self.message(renderer, &token);
        }

        if TOKEN_INVALID.contains(&code(&body)) {
            let was_kept = self.token.lock().take().is_some() && responses.len() == 1;
            if was_kept {
                return self.token_request(renderer);
            }
        }

        Err(self.send_result(last))
    }
}

fn code(body: &Value) -> i64 {
    body["errcode"].as_i64().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::send::context::SenderContext;
    use crate::send::testing::{message, test_context};
    use crate::template::Templates;

    const RECEIVER: &str = "wechat_configs: [{api_secret: S, corp_id: C, to_user: U, agent_id: '7', message: M}]";
    const TOKEN: (u16, &str) = (200, r#"{"errcode": 0, "errmsg": "ok", "access_token": "T", "expires_in": 7200}"#);
    const OK: (u16, &str) = (200, r#"{"errcode": 0, "errmsg": "ok", "msgid": "1"}"#);

    #[tokio::test]
    async fn a_message_needs_a_token() {
        for kind in ["text", "markdown"] {
            let receiver = RECEIVER.replace("message:", &format!("message_type: {kind}, message:"));
            let sent = test_context().send_to(&receiver, &message(1), &[TOKEN, OK]).await;
            let api = "https://qyapi.weixin.qq.com/cgi-bin";
            let urls = [
                format!("GET {api}/gettoken?corpid=C&corpsecret=S"),
                format!("POST {api}/message/send?access_token=T"),
            ];
            assert_eq!(sent.requested, urls);
            let body = json!({
                "touser": "U", "agentid": "7", "msgtype": kind, kind: { "content": "M" }, "safe": "0",
            });
            assert_eq!(sent.bodies[1], body);
            assert_eq!(sent.send_result, SendResult::accepted());
        }
    }

    #[tokio::test]
    async fn an_error_in_the_response_body_overrides_its_status() {
        let error = |code: i64| format!(r#"{{"errcode": {code}, "errmsg": "why"}}"#);
        for (status, code, again) in
            [(200, 40_003, false), (200, 42_001, true), (200, -1, true), (404, 0, true), (502, 0, true)]
        {
            let sent = test_context().send_to(RECEIVER, &message(1), &[TOKEN, (status, &error(code))]).await;
            assert_eq!(matches!(sent.send_result, SendResult::Later { .. }), again, "{:?}", sent.send_result);
            assert_eq!(matches!(sent.send_result, SendResult::Rejected(_)), !again, "{:?}", sent.send_result);
        }
        let sent = test_context().send_to(RECEIVER, &message(1), &[(200, &error(40_001))]).await;
        let text = "error 40001 from WeChat: why";
        assert_eq!(sent.send_result, SendResult::rejected(FailureReason::ClientError, text));
    }

    /// Returns the paths that `service` requests when it is given these responses.
    fn requested(service: &WechatClient, at: TimestampMs, responses: &[(u16, &str)]) -> Vec<String> {
        let test_context = test_context();
        let context = SenderContext::new("wechat", &Arc::new(Templates::default()), &test_context.options);
        let message = crate::send::Message { now: at, ..message(1) };
        let renderer = context.renderer(&message);
        let responses: Vec<_> = responses
            .iter()
            .map(|(status, body)| Response { status: *status, body: (*body).to_owned(), ..Response::default() })
            .collect();
        let next = (0..=responses.len()).filter_map(|count| service.next(&renderer, &responses[..count]).ok());
        next.flatten().map(|request| request.url.expose().split(['/', '?']).nth(4).unwrap().to_owned()).collect()
    }

    #[test]
    fn a_token_is_kept_while_it_is_good() {
        let config = Wechat { api_secret: Secret::new("S"), corp_id: "C".to_owned(), ..Wechat::default() };
        let url = crate::config::Url::parse("https://qyapi.weixin.qq.com/cgi-bin/").unwrap();
        let service = WechatClient::new(&Wechat { api_url: Some(url), ..config });
        assert_eq!(requested(&service, 0, &[TOKEN, OK]), ["gettoken", "message"]);
        assert_eq!(requested(&service, 7_199_000, &[OK]), ["message"]);
        assert_eq!(requested(&service, 7_200_000, &[TOKEN, OK]), ["gettoken", "message"]);
        let is_over = (200, r#"{"errcode": 42001, "errmsg": "access_token expired"}"#);
        assert_eq!(requested(&service, 7_300_000, &[is_over, TOKEN, OK]), ["message", "gettoken", "message"]);
        assert_eq!(requested(&service, 7_300_000, &[is_over, TOKEN, is_over]), ["message", "gettoken", "message"]);
    }

    #[tokio::test]
    async fn a_server_that_always_returns_a_token_causes_no_loop() {
        let sent = test_context().send_to(RECEIVER, &message(1), &[TOKEN]).await;
        assert_eq!(sent.requested.len(), REQUESTS_MAX);
    }
}
