//! Composition of an email from a notification: the headers, and a body in plain text, HTML or both.

use std::collections::BTreeMap;

use mail_builder::MessageBuilder;
use mail_builder::headers::HeaderType;
use mail_builder::headers::address::Address;
use mail_builder::headers::content_type::ContentType;
use mail_builder::headers::date::Date;
use mail_builder::headers::raw::Raw;
use mail_builder::headers::text::Text;
use mail_builder::mime::MimePart;
use twox_hash::XxHash3_128;

use super::address::{self, Mailbox};
use crate::config::Email;
use crate::send::renderer::Renderer;
use crate::send::smtp::Envelope;
use crate::send::{FailureReason, Message, SendResult, idempotency};

const DEFAULT_SUBJECT: &str = r#"{{ template "email.default.subject" . }}"#;
const ALERTS_PAGE: &str = r#"{{ template "__alertmanagerURL" . }}"#;
/// Headers that describe the encoding of the body, which users cannot override.
const ENCODING_HEADERS: [&str; 3] = ["Content-Type", "Content-Transfer-Encoding", "Mime-Version"];
const WITH_ADDRESSES: [&str; 6] = ["From", "Sender", "Reply-To", "To", "Cc", "Bcc"];
const WITH_IDS: [&str; 3] = ["Message-Id", "References", "In-Reply-To"];

/// Composes the email. Fails if the sender or the recipients are invalid.
pub(super) fn write(config: &Email, renderer: &Renderer<'_>) -> Result<Envelope, SendResult> {
    compose(config, renderer, parts(config, renderer))
}

/// Composes a short replacement for an email that the server rejected as too large.
pub(super) fn write_short(config: &Email, renderer: &Renderer<'_>) -> Result<Envelope, SendResult> {
    let firing = renderer.message.firing.len();
    let resolved = renderer.message.resolved.len();
    let text = format!(
        "{firing} firing, {resolved} resolved. The mail about these alerts was too long for the mail server: {}",
        renderer.name(ALERTS_PAGE, "")
    );
    compose(config, renderer, vec![("text/plain", text)])
}

fn compose(
    config: &Email,
    renderer: &Renderer<'_>,
    parts: Vec<(&'static str, String)>,
) -> Result<Envelope, SendResult> {
    let addresses = |key: &str, template: &str| {
        let list = address::parse(&renderer.name(template, ""));
        list.map_err(|problem| {
            SendResult::rejected(FailureReason::Other, format!("parse '{key}' addresses: {problem}"))
        })
    };

    let from = match &addresses("from", &config.from)?[..] {
        [from] => from.address.clone(),
        many => {
            let text = format!("must be exactly one 'from' address (got: {})", many.len());
            return Err(SendResult::rejected(FailureReason::Other, text));
        }
    };
    let to = addresses("to", &config.to)?.into_iter().map(|to| to.address).collect();

    let domain = from.rsplit('@').next().unwrap_or_default();
    let headers = headers(config, renderer, domain);
    let text = text(headers, renderer.message, parts);
    Ok(Envelope { from, to, text })
}

/// Returns the headers, keyed by their names in Go's canonical form.
fn headers(config: &Email, renderer: &Renderer<'_>, domain: &str) -> BTreeMap<String, String> {
    let mut headers = BTreeMap::from([
        // Mail servers use this id to detect duplicates.
        ("Message-Id".to_owned(), format!("<{}@{domain}>", idempotency::key(renderer.message))),
        ("From".to_owned(), renderer.name(&config.from, "")),
        ("To".to_owned(), renderer.name(&config.to, "")),
    ]);
    let subject = config.headers.get("Subject").map_or(DEFAULT_SUBJECT, String::as_str);
    headers.insert("Subject".to_owned(), renderer.text(subject, DEFAULT_SUBJECT));
    for (name, template) in config.headers.iter().filter(|(name, _)| *name != "Subject") {
        headers.insert(name.clone(), renderer.name(template, ""));
    }
    if config.threading.enabled {
        let root = thread_root(renderer, config.threading.thread_by_date != "none");
        headers.insert("References".to_owned(), root.clone());
        headers.insert("In-Reply-To".to_owned(), root);
    }
    headers
}

/// Returns the id of a fictitious email that all emails of a group refer to, so that mail clients show them as one
/// thread. The format matches the Alertmanager's, so that threads continue after a migration.
fn thread_root(renderer: &Renderer<'_>, is_daily: bool) -> String {
    let day = chrono::DateTime::from_timestamp_millis(renderer.message.now).filter(|_| is_daily);
    let day = day.map_or(String::new(), |day| day.format("%Y-%m-%d").to_string());
    format!("<alert-{}-{day}@alertmanager>", &renderer.incident_key()[..16])
}

/// Returns the alternative bodies. The preferred one comes last, as MIME requires.
fn parts(config: &Email, renderer: &Renderer<'_>) -> Vec<(&'static str, String)> {
    let mut parts = Vec::new();
    if !config.text.is_empty() || config.html.is_empty() {
        parts.push(("text/plain", renderer.text(&config.text, "")));
    }
    if !config.html.is_empty() {
        parts.push(("text/html", renderer.html(&config.html, &Email::default().html)));
    }
    parts
}

fn text(headers: BTreeMap<String, String>, message: &Message, parts: Vec<(&'static str, String)>) -> String {
    let mut mail = MessageBuilder::new();
    if !headers.contains_key("Date") {
        mail = mail.header("Date", Date::new(message.now.div_euclid(1000)));
    }

    for (name, value) in headers {
        let is_name = name.bytes().all(|byte| byte.is_ascii_graphic() && byte != b':');
        let value = value.replace(char::is_control, " ").trim().to_owned();
        if is_name && !value.is_empty() && !ENCODING_HEADERS.contains(&&*name) {
            let header = header(&name, value);
            // The `mail_builder` crate looks for this exact spelling.
            mail = mail.header(if name == "Message-Id" { "Message-ID".to_owned() } else { name }, header);
        }
    }

    let all: String = parts.iter().map(|(_, text)| &**text).collect();
    let boundary = format!("{:032x}", XxHash3_128::oneshot(all.as_bytes()));
    let one_line_end = |text: String| text.replace("\r\n", "\n").replace('\r', "\n");
    let parts: Vec<_> = parts.into_iter().map(|(kind, text)| MimePart::new(kind, one_line_end(text))).collect();
    let alternatives = ContentType::new("multipart/alternative").attribute("boundary", boundary);
    mail.body(MimePart::new(alternatives, parts)).write_to_string().expect("memory takes all, and all is text")
}

/// Builds a header. Non-ASCII text is encoded, but addresses and message ids are not, because they would become
/// unrecognizable.
fn header(name: &str, value: String) -> HeaderType<'static> {
    let of_mailbox =
        |Mailbox { name, address }| Address::new_address(Some(name).filter(|name| !name.is_empty()), address);
    if WITH_ADDRESSES.contains(&name)
        && !value.is_ascii()
        && let Ok(list) = address::parse(&value)
    {
        return Address::new_list(list.into_iter().map(of_mailbox).collect()).into();
    }
    if value.is_ascii() && (WITH_ADDRESSES.contains(&name) || WITH_IDS.contains(&name)) {
        return Raw::new(value).into();
    }
    Text::new(value).into()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::send::context::SenderContext;
    use crate::send::testing::{message, test_context};
    use crate::template::Templates;

    fn written(message: &Message, change: impl FnOnce(&mut Email)) -> Envelope {
        let from = "Pharos <am@example.org>".to_owned();
        let to = "Jörg <j@example.org>, k@example.org".to_owned();
        let mut config = Email { from, to, html: "<p>Jörg is on call</p>".to_owned(), ..Email::default() };
        config.headers.insert("Subject".to_owned(), "Down".to_owned());
        change(&mut config);
        let context = SenderContext::new("email", &Arc::new(Templates::default()), &test_context().options);
        let renderer = context.renderer(message);
        write(&config, &renderer).unwrap()
    }

    fn header<'a>(envelope: &'a Envelope, name: &str) -> Option<&'a str> {
        let head = envelope.text.split("\r\n\r\n").next().unwrap();
        head.split("\r\n").find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    #[test]
    fn a_mail_has_headers_and_the_best_form_last() {
        let envelope = written(&message(1), |config| {
            config.text = ".\r\na\rb".to_owned();
            config.headers.insert("X-Team".to_owned(), "a\r\nBcc: x@example.org".to_owned());
            config.headers.insert("Content-Type".to_owned(), "text/plain".to_owned());
        });
        assert_eq!(
            (&*envelope.from, &envelope.to.join(" ")),
            ("am@example.org", &"j@example.org k@example.org".to_owned())
        );
        let expected = [
            "Date: Thu, 1 Jan 1970 00:00:03 +0000",
            "From: Pharos <am@example.org>",
            "Message-ID: <key-7d8697171d444175@example.org>",
            "Subject: Down",
            "To: =?utf-8?B?SsO2cmc=?= <j@example.org>, <k@example.org>",
            "X-Team: a  Bcc: x@example.org",
            "MIME-Version: 1.0",
            "Content-Type: multipart/alternative;",
            " boundary=\"BOUNDARY\"",
            "",
            "--BOUNDARY",
            "Content-Type: text/plain; charset=\"utf-8\"",
            "Content-Transfer-Encoding: 7bit",
            "",
            ".",
            "a",
            "b",
            "--BOUNDARY",
            "Content-Type: text/html; charset=\"utf-8\"",
            "Content-Transfer-Encoding: quoted-printable",
            "",
            "<p>J=C3=B6rg is on call</p>",
            "--BOUNDARY--",
            "",
        ];
        let boundary = envelope.text.split('"').nth(1).unwrap();
        assert_eq!(envelope.text.replace(boundary, "BOUNDARY"), expected.join("\r\n"));
    }

    #[test]
    fn an_own_id_takes_the_place_of_ours() {
        assert!(header(&written(&message(1), |_| {}), "Message-ID").unwrap().starts_with("<key-"));
        let own = written(&message(1), |config| {
            config.headers.insert("Message-Id".to_owned(), "<own@example.org>".to_owned());
        });
        assert_eq!(header(&own, "Message-ID"), Some("<own@example.org>"));
        assert_eq!(own.text.to_lowercase().matches("message-id").count(), 1);
    }

    #[test]
    fn mails_of_a_group_refer_to_one_that_nobody_sent() {
        for (by_date, root) in [
            ("daily", "<alert-af94c9e8f6a30436-1970-01-01@alertmanager>"),
            ("none", "<alert-af94c9e8f6a30436-@alertmanager>"),
        ] {
            let envelope = written(&message(1), |config| {
                config.threading.enabled = true;
                config.threading.thread_by_date = by_date.to_owned();
            });
            assert_eq!(header(&envelope, "References"), Some(root));
            assert_eq!(header(&envelope, "In-Reply-To"), Some(root));
        }
        assert_eq!(header(&written(&message(1), |_| {}), "References"), None);
    }

    #[test]
    fn long_headers_are_folded() {
        let subject = format!("{} {}", "word ".repeat(40), "x".repeat(2000));
        let envelope = written(&message(1), |config| {
            config.headers.insert("Subject".to_owned(), subject);
            config.headers.insert("Cc".to_owned(), "someone@example.org, ".repeat(100));
        });
        assert_eq!(envelope.text.lines().find(|line| line.len() > 78), None);
    }
}
