//! Hands a letter to a mail server. What is said follows from [`reply`] and [`auth`], which know no sockets.
//!
//! Sets no time limit: the caller drops what takes too long.

mod auth;
mod reply;
mod session;
#[cfg(test)]
pub(super) mod testing;

use std::io;
use std::sync::Arc;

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

/// A server, and how to speak with it.
#[derive(Debug)]
pub(super) struct Server {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) security: Security,
    pub(super) tls: Arc<ClientConfig>,
    /// What the client calls itself.
    pub(super) hello: String,
    pub(super) credentials: Credentials,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Security {
    /// TLS from the first byte.
    Implicit,
    /// The conversation begins in the clear, and nothing that matters is said before it is private.
    StartTls,
    None,
}

/// What is sent.
#[derive(Debug)]
pub(super) struct Envelope {
    /// Addresses without names.
    pub(super) from: String,
    pub(super) to: Vec<String>,
    /// With its headers.
    pub(super) text: String,
}

#[derive(Debug)]
pub(super) struct Delivered {
    /// Who does not get it, and why. Somebody does.
    pub(super) rejected: Vec<(String, Reply)>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum SmtpError {
    #[error("establish connection to mail server: {0}")]
    Connect(io::Error),
    #[error("establish TLS connection to mail server: {0}")]
    Tls(io::Error),
    #[error("{0:?} is no name that a certificate can have")]
    ServerName(String),
    #[error("'require_tls' is true (default) but the mail server does not offer STARTTLS")]
    NoStartTls,
    #[error("no password or secret for any way to log in that the mail server offers: {0}")]
    NoMechanism(String),
    #[error("the mail server wants a password over a connection without TLS")]
    NotEncrypted,
    #[error("mail server refused login: {0}")]
    Login(Reply),
    #[error("mail server refused {0}: {1}")]
    Rejected(&'static str, Reply),
    #[error("a line break in an address or name")]
    LineBreak,
    #[error("this is no mail server")]
    NoSmtp,
    #[error("mail server closed the connection")]
    Closed,
    #[error("connection to mail server: {0}")]
    Connection(#[from] io::Error),
}

impl SmtpError {
    /// Whether a shorter letter may pass.
    pub(super) fn is_about_size(&self) -> bool {
        matches!(self, Self::Rejected(_, reply) if reply.code == 552)
    }
}

/// Sends a letter to those whom the server accepts. `in_doubt` is true at the end, also when this is dropped, if nobody knows whether the
/// server took it.
pub(super) async fn send(server: &Server, envelope: &Envelope, in_doubt: &mut bool) -> Result<Delivered, SmtpError> {
    let stream = TcpStream::connect((&*server.host, server.port)).await.map_err(SmtpError::Connect)?;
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

async fn secure(server: &Server, stream: TcpStream) -> Result<TlsStream<TcpStream>, SmtpError> {
    let name = ServerName::try_from(server.host.clone()).map_err(|_| SmtpError::ServerName(server.host.clone()))?;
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
