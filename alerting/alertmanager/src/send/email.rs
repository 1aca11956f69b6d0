//! The email integration. `mime` composes the message, and [`super::smtp`] delivers it to the server.

mod address;
mod mime;
mod progress;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use async_trait::async_trait;
use tokio::time::{Instant, timeout_at};
use tracing::warn;

use super::attempt::LIMIT;
use super::context::SenderContext;
use super::large::written;
use super::renderer::Renderer;
use super::smtp::{self, Credentials, Delivered, Envelope, Reply, Security, Server, SmtpError};
use super::{Failure, FailureReason, Message, SendResult, Sender};
use crate::config::Email;
use progress::Progress;

/// The port on which implicit TLS is used, unless `force_implicit_tls` is set.
const IMPLICIT_TLS_PORT: u16 = 465;

/// Creates the sender for an email integration. Secret and certificate files are read on each attempt.
pub(super) fn sender(config: &Email, context: SenderContext) -> Result<Box<dyn Sender>, String> {
    let port = port(&config.smarthost.port)?;
    Ok(Box::new(Mail { config: config.clone(), port, context }))
}

#[derive(Debug)]
struct Mail {
    config: Email,
    port: u16,
    context: SenderContext,
}

#[async_trait]
impl Sender for Mail {
    async fn send(&self, message: &Message) -> SendResult {
        let renderer = written(message, || self.context.renderer(message));
        let send_result = self.attempt(&renderer).await.unwrap_or_else(|send_result| send_result);
        self.context.finish(&renderer, send_result)
    }
}

impl Mail {
    async fn attempt(&self, renderer: &Renderer<'_>) -> Result<SendResult, SendResult> {
        let until = Instant::now() + LIMIT;
        let progress = Progress::of(renderer.message);
        let mut envelope = renderer.write(|| mime::write(&self.config, renderer))?;
        envelope.to.retain(|recipient| !progress.done.contains(recipient));
        if envelope.to.is_empty() {
            // The deferred recipients have been removed from the configuration.
            return Ok(SendResult::accepted());
        }

        let server = self.server(renderer)?;
        let outcome = match deliver(&server, &envelope, until).await {
            Err((Some(error), _)) if error.is_about_size() => {
                warn!(receiver = &*renderer.message.receiver, %error, "mail is too long, sending a short one");
                envelope.text = mime::write_short(&self.config, renderer)?.text;
                deliver(&server, &envelope, until).await
            }
            outcome => outcome,
        };

        let rejected = match outcome {
            Ok(Delivered { rejected }) => rejected,
            // The server took none of the remaining recipients, but an earlier attempt has reached others.
            Err((Some(SmtpError::Rejected("RCPT", reply)), _)) if !progress.done.is_empty() => {
                envelope.to.iter().map(|recipient| (recipient.clone(), reply.clone())).collect()
            }
            Err((error, in_doubt)) => return Err(failure(error, in_doubt)),
        };

        Ok(self.conclude(renderer.message, progress, envelope.to, rejected))
    }

    /// Returns the result of an email to `recipients`, of which the server has not accepted `rejected`.
    fn conclude(
        &self,
        message: &Message,
        mut progress: Progress,
        recipients: Vec<String>,
        rejected: Vec<(String, Reply)>,
    ) -> SendResult {
        let (deferred, refused): (Vec<_>, Vec<_>) =
            rejected.into_iter().partition(|(_, reply)| reply.is_transient() && progress.may_retry(message.now));
        self.context.metrics.recipients_rejected(refused.len());
        for (recipient, reply) in refused {
            warn!(receiver = &*message.receiver, recipient, %reply, "mail server refused a recipient");
        }
        let Some((first, reply)) = deferred.first() else { return SendResult::accepted() };
        progress.done.extend(recipients.into_iter().filter(|it| deferred.iter().all(|(other, _)| other != it)));
        let failure =
            Failure { reason: FailureReason::Other, message: format!("mail server deferred {first}: {reply}") };
        SendResult::Partial { receiver_data: progress.receiver_data(), failure }
    }

    fn server(&self, renderer: &Renderer<'_>) -> Result<Server, SendResult> {
        let config = &self.config;
        let mut credentials = Credentials {
            username: config.auth_username.clone(),
            identity: config.auth_identity.clone(),
            ..Credentials::default()
        };
        if !credentials.username.is_empty() {
            let secret = |key, inline, file| Ok(pharos_config::Secret::new(renderer.secret(key, inline, file)?));
            credentials.password = secret("auth_password", config.auth_password.expose(), &config.auth_password_file)?;
            credentials.secret = secret("auth_secret", config.auth_secret.expose(), &config.auth_secret_file)?;
            credentials.encoded_passwords().iter().for_each(|encoded| renderer.hide(encoded));
        }

        let tls = config.tls_config.clone().unwrap_or_default();
        let tls_name = tls.server_name.clone();
        let tls = pharos_http_client::tls_client(&tls, &self.context.files);
        let tls = tls.map_err(|error| SendResult::later(FailureReason::Other, error.to_string()))?;

        Ok(Server {
            host: config.smarthost.host.clone(),
            port: self.port,
            firewall: self.context.firewall.clone(),
            security: security(config, self.port),
            tls: Arc::new(tls),
            tls_name,
            hello: if config.hello.is_empty() { "localhost".to_owned() } else { config.hello.clone() },
            credentials,
        })
    }
}

/// Delivers one email. The error holds the SMTP error, or `None` on a timeout, and whether the server may have accepted
/// the email.
async fn deliver(server: &Server, envelope: &Envelope, until: Instant) -> Result<Delivered, (Option<SmtpError>, bool)> {
    let mut in_doubt = false;
    let sent = timeout_at(until, Box::pin(smtp::send(server, envelope, &mut in_doubt))).await;
    sent.map_err(|_| None).and_then(|sent| sent.map_err(Some)).map_err(|error| (error, in_doubt))
}

/// Chooses how the connection is secured. If `require_tls` is false, TLS is not used even if the server offers it,
/// because users turn it off to avoid problems with the server's certificate.
fn security(config: &Email, port: u16) -> Security {
    if config.force_implicit_tls.unwrap_or(port == IMPLICIT_TLS_PORT) {
        Security::Implicit
    } else if config.require_tls.unwrap_or(true) {
        Security::StartTls
    } else {
        Security::None
    }
}

/// Parses a port number or the name of a mail service.
fn port(text: &str) -> Result<u16, String> {
    match text {
        "smtp" => Ok(25),
        "smtps" | "submissions" => Ok(IMPLICIT_TLS_PORT),
        "submission" => Ok(587),
        _ => text.parse().map_err(|_| format!("unknown port {text:?} of the mail server")),
    }
}

/// Converts an SMTP failure to a result. Nearly all failures are retried, because the same server, or one that another
/// node reaches, often accepts the email later. Only errors that prevent any request are final.
fn failure(error: Option<SmtpError>, in_doubt: bool) -> SendResult {
    let (reason, text) = match error {
        Some(error @ (SmtpError::ServerName(_) | SmtpError::LineBreak)) => {
            return SendResult::rejected(FailureReason::Other, error.to_string());
        }
        Some(error @ SmtpError::Login(_)) => (FailureReason::AuthError, error.to_string()),
        Some(error) => (FailureReason::Other, error.to_string()),
        None => (FailureReason::ContextDeadlineExceeded, "the mail server took too long".to_owned()),
    };
    if in_doubt { SendResult::unknown(reason, text) } else { SendResult::later(reason, text) }
}
