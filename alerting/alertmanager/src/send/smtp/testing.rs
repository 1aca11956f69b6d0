//! A small mail server on loopback.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use rcgen::{CertifiedKey, generate_simple_self_signed};
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;

/// Special replies: `CLOSE` closes the connection, and `HANG` makes the server stop responding.
pub(in crate::send) const CLOSE: &str = "close";
pub(in crate::send) const HANG: &str = "hang";

#[derive(Clone, Debug, Default)]
pub(in crate::send) struct ServerBehavior {
    pub(in crate::send) has_implicit_tls: bool,
    pub(in crate::send) extensions: Vec<&'static str>,
    /// Pairs of a command prefix and the reply that overrides the default for it.
    pub(in crate::send) responses: Vec<(&'static str, &'static str)>,
}

/// A running test server, which stops when this handle is dropped.
#[derive(Debug)]
pub(in crate::send) struct MailServer {
    pub(in crate::send) port: u16,
    /// The server's certificate, as PEM.
    pub(in crate::send) certificate: String,
    received: Arc<Mutex<Vec<String>>>,
    /// Notified when the server stops responding.
    pub(in crate::send) hangs: Arc<Notify>,
    _accepting: JoinSet<()>,
}

impl MailServer {
    pub(in crate::send) async fn start(manners: ServerBehavior) -> Self {
        let CertifiedKey { cert, signing_key } = generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let key = PrivateKeyDer::Pkcs8(signing_key.serialize_der().into());
        let tls = ServerConfig::builder_with_provider(Arc::new(pharos_http_client::crypto_provider()));
        let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let tls = TlsAcceptor::from(Arc::new(tls.with_single_cert(vec![cert.der().clone()], key).unwrap()));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let received = Arc::default();
        let hangs = Arc::default();
        let mut accepting = JoinSet::new();
        let host = Host { manners, received: Arc::clone(&received), hangs: Arc::clone(&hangs) };
        accepting.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                if host.manners.has_implicit_tls {
                    if let Ok(stream) = tls.accept(stream).await {
                        host.converse(stream, true).await;
                    }
                } else if let Some(stream) = host.converse(stream, true).await
                    && let Ok(stream) = tls.accept(stream).await
                {
                    let name = stream.get_ref().1.server_name().map(|name| format!(" for {name}"));
                    host.received.lock().push(format!("(TLS{})", name.unwrap_or_default()));
                    host.converse(stream, false).await;
                }
            }
        });
        Self { port, certificate: cert.pem(), received, hangs, _accepting: accepting }
    }

    /// Returns all lines received so far.
    pub(in crate::send) fn received(&self) -> Vec<String> {
        self.received.lock().clone()
    }
}

struct Host {
    manners: ServerBehavior,
    received: Arc<Mutex<Vec<String>>>,
    hangs: Arc<Notify>,
}

impl Host {
    /// Serves a session, and returns the stream if the client has requested TLS.
    async fn converse<S: AsyncRead + AsyncWrite + Unpin>(&self, stream: S, greets: bool) -> Option<S> {
        let mut stream = BufReader::new(stream);
        if greets {
            stream.write_all(b"220 mail.test ESMTP\r\n").await.ok()?;
        }
        let mut challenges = VecDeque::new();
        let mut has_letter = false;
        loop {
            let mut line = String::new();
            stream.read_line(&mut line).await.ok().filter(|bytes| *bytes > 0)?;
            let line = line.trim_end().to_owned();
            self.received.lock().push(line.clone());
            if has_letter && line != "." {
                continue;
            }
            has_letter = line == "DATA";
            let special = self.manners.responses.iter().find(|(begin, _)| line.starts_with(begin));
            let response = match (special, line.split(' ').next()) {
                (Some((_, response)), _) => (*response).to_owned(),
                (None, Some("EHLO")) => self.extensions(),
                (None, Some("DATA")) => "354 go on".to_owned(),
                (None, Some("AUTH")) => {
                    challenges = match line.split(' ').nth(1) {
                        Some("LOGIN") => VecDeque::from(["334 VXNlcm5hbWU6", "334 UGFzc3dvcmQ6"]),
                        Some("CRAM-MD5") => VecDeque::from(["334 PDFAbWFpbC50ZXN0Pg=="]),
                        _ => VecDeque::new(),
                    };
                    challenges.pop_front().unwrap_or("235 welcome").to_owned()
                }
                (None, Some("MAIL" | "RCPT" | "STARTTLS" | "QUIT" | ".")) => "250 fine".to_owned(),
                _ => challenges.pop_front().unwrap_or("235 welcome").to_owned(),
            };
            match &*response {
                CLOSE => return None,
                HANG => {
                    self.hangs.notify_one();
                    std::future::pending::<()>().await;
                }
                response => stream.write_all(format!("{response}\r\n").as_bytes()).await.ok()?,
            }
            if line == "STARTTLS" && response.starts_with('2') {
                return Some(stream.into_inner());
            }
        }
    }

    fn extensions(&self) -> String {
        let extensions: String = self.manners.extensions.iter().map(|offer| format!("\r\n250-{offer}")).collect();
        format!("250-mail.test{extensions}\r\n250 8BITMIME")
    }
}
