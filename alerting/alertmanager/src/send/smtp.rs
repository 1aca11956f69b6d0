//! An SMTP client that delivers one email to a mail server. The protocol logic in [`reply`] and [`auth`] does no I/O.
//!
//! The client has no timeout. The caller cancels a delivery that takes too long.

mod auth;
mod reply;
mod session;
#[cfg(test)]
pub(super) mod testing;

use std::io;
use std::sync::Arc;

use pharos_http_client::firewall::Firewall;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;

pub(super) use auth::Credentials;
use reply::Extensions;
pub(super) use reply::Reply;
use session::Session;

/// A mail server and the settings for connecting to it.
#[derive(Debug)]
pub(super) struct Server {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) firewall: Option<Firewall>,
    pub(super) security: Security,
    pub(super) tls: Arc<ClientConfig>,
    /// The name that the TLS handshake asks for (SNI). If it is empty, the host is used.
    pub(super) tls_name: String,
    /// The name that the client sends in `EHLO` or `HELO`.
    pub(super) hello: String,
    pub(super) credentials: Credentials,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Security {
    /// The connection uses TLS from the first byte.
    Implicit,
    /// The connection starts in plain text, and is upgraded to TLS before credentials or mail are sent.
    StartTls,
    None,
}

/// An email with its envelope addresses.
#[derive(Debug)]
pub(super) struct Envelope {
    /// The sender's address. Neither it nor those in `to` have display names.
    pub(super) from: String,
    pub(super) to: Vec<String>,
    /// The message, including its headers.
    pub(super) text: String,
}

#[derive(Debug)]
pub(super) struct Delivered {
    /// The recipients that the server rejected, with its replies. At least one other recipient was accepted.
    pub(super) rejected: Vec<(String, Reply)>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum SmtpError {
    #[error("establish connection to mail server: {0}")]
    Connect(io::Error),
    #[error("establish TLS connection to mail server: {}", pharos_http_client::handshake_problem(.0))]
    Tls(io::Error),
    #[error("{0:?} is not a valid TLS server name")]
    ServerName(String),
    #[error("'require_tls' is true (default) but the mail server does not offer STARTTLS")]
    NoStartTls,
    #[error("no password or secret is configured for any authentication mechanism that the mail server offers: {0}")]
    NoMechanism(String),
    #[error("the mail server wants a password over a connection without TLS")]
    NotEncrypted,
    #[error("mail server refused login: {0}")]
    Login(Reply),
    #[error("mail server refused {0}: {1}")]
    Rejected(&'static str, Reply),
    #[error("an address or name contains a line break")]
    LineBreak,
    #[error("the server sent an invalid SMTP reply")]
    NoSmtp,
    #[error("mail server closed the connection")]
    Closed,
    #[error("connection to mail server: {0}")]
    Connection(#[from] io::Error),
}

impl SmtpError {
    /// Returns whether the server rejected the email as too large, so that a shorter one may succeed.
    pub(super) fn is_about_size(&self) -> bool {
        matches!(self, Self::Rejected(_, reply) if reply.code == 552)
    }
}

/// Sends an email to the recipients that the server accepts. When the future completes or is dropped, `in_doubt` is
/// true if it is unknown whether the server accepted the email.
pub(super) async fn send(server: &Server, envelope: &Envelope, in_doubt: &mut bool) -> Result<Delivered, SmtpError> {
    let stream = connect(server).await.map_err(SmtpError::Connect)?;
    match server.security {
        Security::Implicit => {
            let session = Session::open(secure(server, stream).await?).await?;
            converse(session, server, true, envelope, in_doubt).await
        }
        Security::StartTls => {
            let mut session = Session::open(stream).await?;
            let extensions = session.hello(&server.hello).await?;
            let stream = secure(server, session.start_tls(&extensions).await?).await?;
            converse(Session::over(stream), server, true, envelope, in_doubt).await
        }
        Security::None => {
            let session = Session::open(stream).await?;
            converse(session, server, auth::is_local(&server.host), envelope, in_doubt).await
        }
    }
}

async fn connect(server: &Server) -> io::Result<TcpStream> {
    match &server.firewall {
        Some(firewall) => TcpStream::connect(&*firewall.addresses(&server.host, server.port).await?).await,
        None => TcpStream::connect((&*server.host, server.port)).await,
    }
}

async fn secure(server: &Server, stream: TcpStream) -> Result<TlsStream<TcpStream>, SmtpError> {
    let name = ServerName::try_from(server.tls_name.clone()).or_else(|_| ServerName::try_from(server.host.clone()));
    let name = name.map_err(|_| SmtpError::ServerName(server.host.clone()))?;
    TlsConnector::from(server.tls.clone()).connect(name, stream).await.map_err(SmtpError::Tls)
}

async fn converse<S: AsyncRead + AsyncWrite + Unpin>(
    mut session: Session<S>,
    server: &Server,
    is_private: bool,
    envelope: &Envelope,
    in_doubt: &mut bool,
) -> Result<Delivered, SmtpError> {
    let outcome = async {
        let extensions: Extensions = session.hello(&server.hello).await?;
        session.log_in(&extensions, &server.credentials, is_private).await?;
        session.deliver(&extensions, envelope, in_doubt).await
    };
    let outcome = outcome.await;
    session.quit();
    outcome
}

#[cfg(test)]
mod tests {
    use tokio_rustls::rustls::{AlertDescription, Error};

    use super::*;

    #[test]
    fn a_server_without_a_common_cipher_suite_is_explained() {
        let text = |alert| SmtpError::Tls(io::Error::other(Error::AlertReceived(alert))).to_string();
        assert!(text(AlertDescription::HandshakeFailure).contains("AES-GCM"));
        assert!(text(AlertDescription::UnknownCA).ends_with("alert: UnknownCA"));
    }
}
