//! The Telegram integration, which sends a message through a bot.

use std::time::Duration;

use serde_json::{Value, json};

use super::renderer::Renderer;
use super::request::{Request, Response, without_empty};
use super::service::Service;
use super::truncate::truncate_chars;
use super::{FailureReason, SendResult};
use crate::config::Telegram;

/// <https://core.telegram.org/bots/api#sendmessage>
const TEXT_CHARS_MAX: usize = 4096;
/// Telegram rejects a longer text before it reads the markup.
const HTML_BYTES_MAX: usize = 32 << 10;
/// A substring of Telegram's error for invalid markup.
const UNREADABLE: &str = "can't parse entities";

impl Service for Telegram {
    fn requests(&self, renderer: &Renderer<'_>) -> Result<Vec<Request>, SendResult> {
        let default = Self::default();
        let (text, parse_mode) = if self.parse_mode == "HTML" {
            fit_html(renderer.html(&self.message, &default.message))
        } else {
            (truncate_chars(&renderer.text(&self.message, &default.message), TEXT_CHARS_MAX), self.parse_mode.as_str())
        };

        let token = renderer.secret("bot_token", self.bot_token.expose(), &self.bot_token_file)?;
        let chat = renderer.current("chat_id", &self.chat_id.to_string(), &self.chat_id_file)?;
        let chat: i64 = chat.parse().map_err(|_| SendResult::later(FailureReason::Other, "chat_id is not a number"))?;
        let mut body = without_empty(json!({
            "chat_id": chat,
            "text": text,
            "parse_mode": parse_mode,
            "disable_web_page_preview": true,
        }));
        if self.disable_notifications {
            body["disable_notification"] = true.into();
        }
        if self.message_thread_id != 0 {
            body["message_thread_id"] = self.message_thread_id.into();
        }
        let base = self.api_url.as_ref().map_or("", |url| url.as_str());
        Ok(vec![Request::post(format!("{}/bot{token}/sendMessage", base.trim_end_matches('/')), &body)])
    }

    /// Resends the message as plain text if Telegram cannot parse its markup, which would otherwise fail every attempt.
    fn next(&self, renderer: &Renderer<'_>, responses: &[Response]) -> Result<Vec<Request>, SendResult> {
        match responses {
            [] => self.requests(renderer),
            [response]
                if response.status == 400 && response.body.contains(UNREADABLE) && !self.parse_mode.is_empty() =>
            {
                let plain = Self { parse_mode: String::new(), ..self.clone() };
                Ok(plain.requests(renderer)?.into_iter().map(|request| request.step("plain")).collect())
            }
            [.., last] => Err(self.send_result(last)),
        }
    }

    /// Also reads the retry delay, which Telegram returns in the body.
    fn send_result(&self, response: &Response) -> SendResult {
        let body: Value = serde_json::from_str(&response.body).unwrap_or_default();
        let pause = body["parameters"]["retry_after"].as_u64().map(Duration::from_secs);
        match response.send_result_with(body["description"].as_str().unwrap_or(&response.body)) {
            SendResult::Later { retry_after, failure } => {
                SendResult::Later { retry_after: retry_after.or(pause), failure }
            }
            send_result => send_result,
        }
    }
}

/// Returns the text and its parse mode. Telegram rejects truncated HTML, so a text that is too long loses its markup.
fn fit_html(html: String) -> (String, &'static str) {
    let visible = without_markup(&html);
    if html.len() <= HTML_BYTES_MAX && visible.chars().nth(TEXT_CHARS_MAX).is_none() {
        return (html, "HTML");
    }
    (truncate_chars(&visible, TEXT_CHARS_MAX), "")
}

/// Removes the tags, and decodes the character references that Telegram knows.
fn without_markup(html: &str) -> String {
    let mut text = String::with_capacity(html.len());
    let mut rest = html;
    while let Some(start) = rest.find(['<', '&']) {
        text.push_str(&rest[..start]);
        let (opener, after) = rest[start..].split_at(1);
        rest = if opener == "<"
            && let Some((_, after_tag)) = split_before(after, '>', '<')
        {
            after_tag
        } else if opener == "&"
            && let Some((name, after_reference)) = split_before(after, ';', '&')
            && let Some(character) = referenced_character(name)
        {
            text.push(character);
            after_reference
        } else {
            text.push_str(opener);
            after
        };
    }

    text + rest
}

/// Splits a text at its first `closer`, unless another `opener` comes first.
fn split_before(text: &str, closer: char, opener: char) -> Option<(&str, &str)> {
    let (inside, rest) = text.split_at(text.find([closer, opener])?);
    Some((inside, rest.strip_prefix(closer)?))
}

fn referenced_character(name: &str) -> Option<char> {
    match name {
        "lt" => Some('<'),
        "gt" => Some('>'),
        "amp" => Some('&'),
        "quot" => Some('"'),
        _ => {
            let number = name.strip_prefix('#')?;
            let code = number.strip_prefix('x').map_or_else(|| number.parse(), |hex| u32::from_str_radix(hex, 16));
            char::from_u32(code.ok()?)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::send::testing::{message, test_context};

    #[tokio::test]
    async fn a_bot_sends_the_message() {
        let accepted = r#"{"ok": true, "result": {"message_id": 1}}"#;
        let full = "parse_mode: '', disable_notifications: true, message_thread_id: 7";
        for (keys, more) in [
            ("parse_mode: HTML", json!({ "parse_mode": "HTML" })),
            (full, json!({ "disable_notification": true, "message_thread_id": 7 })),
        ] {
            let receiver = format!("telegram_configs: [{{bot_token: '1:A', chat_id: -5, message: M, {keys}}}]");
            let sent = test_context().send_to(&receiver, &message(1), &[(200, accepted)]).await;
            assert_eq!(sent.requested, ["POST https://api.telegram.org/bot1:A/sendMessage"]);
            let mut body = json!({ "chat_id": -5, "text": "M", "disable_web_page_preview": true });
            body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            assert_eq!(sent.bodies, [body]);
            assert_eq!(sent.send_result, SendResult::accepted());
        }
    }

    #[tokio::test]
    async fn long_texts_are_cut_and_long_html_loses_its_markup() {
        for (mode, sent_mode) in [("HTML", Value::Null), ("Markdown", json!("Markdown"))] {
            let text = "x".repeat(5000);
            let receiver =
                format!("telegram_configs: [{{bot_token: A, chat_id: 1, message: {text}, parse_mode: {mode}}}]");
            let sent = test_context().send_to(&receiver, &message(1), &[(200, "{}")]).await;
            assert_eq!(sent.bodies[0]["text"].as_str().unwrap().chars().count(), 4096, "{mode}");
            assert_eq!(sent.bodies[0]["parse_mode"], sent_mode);
        }
    }

    #[test]
    fn only_visible_text_counts_towards_the_limit() {
        let link = |url_bytes, chars| format!("<a href=\"{}\">{}</a>", "u".repeat(url_bytes), "&lt;".repeat(chars));
        assert_eq!(fit_html(link(5000, 4096)), (link(5000, 4096), "HTML"));
        assert_eq!(fit_html(link(1, 4097)).1, "");
        assert_eq!(fit_html(link(HTML_BYTES_MAX, 1)), ("<".to_owned(), ""));
    }

    #[test]
    fn text_without_markup_reads_as_telegram_shows_it() {
        assert_eq!(without_markup(r#"<b>a</b> &lt; <a href="x">b&#43;&#x31;</a> &amp;lt; &quot;"#), "a < b+1 &lt; \"");
        assert_eq!(without_markup("1 < 2 <i>&</i> 3 &unknown; é <"), "1 < 2 & 3 &unknown; é <");
    }

    #[tokio::test]
    async fn markup_that_telegram_cannot_read_is_sent_as_plain_text() {
        let receiver = "telegram_configs: [{bot_token: A, chat_id: 1, message: '<i>M'}]";
        let unreadable = r#"{"ok": false, "description": "Bad Request: can't parse entities: Can't find end tag"}"#;
        let sent = test_context().send_to(receiver, &message(1), &[(400, unreadable), (200, "{}")]).await;
        let modes: Vec<_> = sent.bodies.iter().map(|body| (&body["text"], &body["parse_mode"])).collect();
        assert_eq!(modes, [(&json!("<i>M"), &json!("HTML")), (&json!("<i>M"), &Value::Null)]);
        assert_eq!(sent.send_result, SendResult::accepted());
        let sent = test_context().send_to(receiver, &message(1), &[(400, unreadable)]).await;
        assert_eq!((sent.requests.len(), matches!(sent.send_result, SendResult::Rejected(_))), (2, true));
    }

    #[tokio::test]
    async fn its_errors_say_when_to_come_again() {
        let receiver = "telegram_configs: [{bot_token: A, chat_id: 1, message: M}]";
        let text = r#"{"ok": false, "description": "Too Many Requests", "parameters": {"retry_after": 35}}"#;
        let sent = test_context().send_to(receiver, &message(1), &[(429, text)]).await;
        let SendResult::Later { retry_after, failure } = sent.send_result else { panic!("{:?}", sent.send_result) };
        assert_eq!(retry_after, Some(Duration::from_secs(35)));
        assert_eq!(failure.message, "unexpected status code 429: Too Many Requests");
    }

    #[tokio::test]
    async fn token_and_chat_may_be_in_files() {
        let test_context = test_context();
        test_context.files.write("/token", "2:B\n");
        test_context.files.write("/chat", " 42\n");
        let receiver = "telegram_configs: [{bot_token_file: /token, chat_id_file: /chat, message: M}]";
        let sent = test_context.send_to(receiver, &message(1), &[(200, "{}")]).await;
        assert_eq!(sent.requested, ["POST https://api.telegram.org/bot2:B/sendMessage"]);
        assert_eq!(sent.bodies[0]["chat_id"], 42);
    }
}
