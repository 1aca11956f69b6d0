//! The Pushover integration. All parameters are sent in the query string.

use http::Method;
use url::form_urlencoded;

use super::SendResult;
use super::renderer::Renderer;
use super::request::Request;
use super::service::Service;
use super::truncate::truncate_chars;
use crate::config::Pushover;

const API: &str = "https://api.pushover.net/1/messages.json";
/// <https://pushover.net/api#limits>
const TITLE_CHARS_MAX: usize = 250;
const MESSAGE_CHARS_MAX: usize = 1024;
const URL_CHARS_MAX: usize = 512;

impl Service for Pushover {
    fn requests(&self, renderer: &Renderer<'_>) -> Result<Vec<Request>, SendResult> {
        let default = Self::default();
        let message = if self.html {
            renderer.html(&self.message, &default.message)
        } else {
            renderer.text(&self.message, &default.message)
        };
        let message = truncate_chars(&message, MESSAGE_CHARS_MAX);
        // Pushover rejects an empty message.
        let message = if message.trim().is_empty() { "(no details)" } else { message.trim() };

        let seconds = |duration: crate::config::GoDuration| duration.0.as_secs().to_string();
        let is = |set: bool| if set { "1".to_owned() } else { String::new() };
        let parameters = [
            ("token", renderer.secret_text("token", self.token.expose(), &self.token_file)?),
            ("user", renderer.secret_text("user_key", self.user_key.expose(), &self.user_key_file)?),
            ("title", truncate_chars(&renderer.text(&self.title, &default.title), TITLE_CHARS_MAX)),
            ("message", message.to_owned()),
            ("html", is(self.html)),
            ("monospace", is(self.monospace)),
            ("url", truncate_chars(&renderer.name(&self.url, &default.url), URL_CHARS_MAX)),
            ("url_title", renderer.text(&self.url_title, "")),
            ("priority", renderer.name(&self.priority, &default.priority)),
            ("retry", seconds(self.retry)),
            ("expire", seconds(self.expire)),
            ("device", renderer.name(&self.device, "")),
            ("sound", renderer.name(&self.sound, "")),
            ("ttl", if self.ttl.0.as_secs() > 0 { seconds(self.ttl) } else { String::new() }),
        ];

        let mut query = form_urlencoded::Serializer::new(String::new());
        query.extend_pairs(parameters.iter().filter(|(_, value)| !value.is_empty()));
        Ok(vec![Request::new(Method::POST, format!("{API}?{}", query.finish()))])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::send::FailureReason;
    use crate::send::testing::{SentRequests, message, test_context};

    /// Returns the query parameters, except the token and the user.
    fn requested(sent: &SentRequests) -> String {
        let uri = &sent.requests[0].uri;
        let pairs = form_urlencoded::parse(uri.query().unwrap().as_bytes());
        let pairs = pairs.filter(|(name, _)| name != "token" && name != "user");
        pairs.map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
    }

    #[tokio::test]
    async fn everything_stands_in_the_query() {
        let more = "title: T, url: 'http://u?a=b', priority: '{{ if eq .Status \"firing\" }}2{{ else }}0{{ end }}'";
        for (keys, firing, expected) in [
            ("message: ' M '", 1, "title=T message=M url=http://u?a=b priority=2 retry=60 expire=3600"),
            ("message: ''", 0, "title=T message=(no details) url=http://u?a=b priority=0 retry=60 expire=3600"),
            (
                "message: M, html: true, retry: 30s, expire: 1m, ttl: 2h, device: phone, sound: siren, url_title: L",
                1,
                "title=T message=M html=1 url=http://u?a=b url_title=L priority=2 retry=30 expire=60 device=phone \
                 sound=siren ttl=7200",
            ),
        ] {
            let receiver = format!("pushover_configs: [{{token: K, user_key: U, {keys}, {more}}}]");
            let sent = test_context().send_to(&receiver, &message(firing), &[(200, r#"{"status": 1}"#)]).await;
            assert!(sent.requested[0].starts_with(&format!("POST {API}?token=K&user=U&")), "{:?}", sent.requested);
            assert_eq!((requested(&sent), sent.send_result), (expected.to_owned(), SendResult::accepted()));
        }
    }

    #[tokio::test]
    async fn a_wrong_user_is_a_final_failure_that_hides_the_key() {
        let receiver = "pushover_configs: [{token: secret1, user_key: secret2, title: T, message: M}]";
        let sent = test_context().send_to(receiver, &message(1), &[(400, "secret2 is invalid")]).await;
        let text = "unexpected status code 400: <secret> is invalid";
        assert_eq!(sent.send_result, SendResult::rejected(FailureReason::ClientError, text));
    }
}
