//! The TLS handshake of a new connection, and the response to clients whose handshake fails.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use rustls::ServerConfig;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// The maximum time and number of bytes for which input from a rejected client is drained.
const PARTING_MAX: Duration = Duration::from_secs(1);
const PARTING_BYTES_MAX: u64 = 64 << 10;

const HTTP_RESPONSE: &[u8] = b"HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n";

pub(super) async fn accept(server: Arc<ServerConfig>, mut stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
    let (error, stream) = if speaks_http(&stream).await? {
        stream.write_all(HTTP_RESPONSE).await?;
        (io::Error::other("an HTTP request to an HTTPS server"), stream)
    } else {
        match TlsAcceptor::from(server).accept(stream).into_fallible().await {
            Ok(accepted) => return Ok(accepted),
            Err(refused) => refused,
        }
    };
    part(stream).await;
    Err(error)
}

/// Returns whether the first byte is an upper-case letter, as in an HTTP method but never in a TLS record.
async fn speaks_http(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    Ok(stream.peek(&mut first).await? == 1 && first[0].is_ascii_uppercase())
}

/// Waits for the client to close the connection. Closing with unread input would reset the connection, and the client
/// would lose the last response.
async fn part(mut stream: TcpStream) {
    let _ = stream.shutdown().await;
    let mut rest = stream.take(PARTING_BYTES_MAX);
    let _ = tokio::time::timeout(PARTING_MAX, tokio::io::copy(&mut rest, &mut tokio::io::sink())).await;
}

#[cfg(test)]
mod tests {
    use rustls::server::ResolvesServerCertUsingSni;
    use rustls::{ClientConfig, ClientConnection, RootCertStore};
    use tokio::net::TcpListener;

    use super::*;

    /// Sends these bytes and returns everything that the client receives until the connection closes.
    async fn heard(sent: Vec<u8>) -> io::Result<Vec<u8>> {
        let provider = Arc::new(pharos_http_client::crypto_provider());
        let builder = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
        let server = builder.with_no_client_auth().with_cert_resolver(Arc::new(ResolvesServerCertUsingSni::new()));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        client.write_all(&sent).await.unwrap();
        let (stream, _) = listener.accept().await.unwrap();
        let mut response = Vec::new();
        let reading = async {
            let read = client.read_to_end(&mut response).await;
            drop(client);
            read
        };
        let (accepted, read) = tokio::join!(accept(Arc::new(server), stream), reading);
        assert!(accepted.is_err());
        read.map(|_| response)
    }

    #[tokio::test]
    async fn a_refused_client_receives_the_reason() {
        let request = [b"POST /api/v1/write HTTP/1.1\r\n\r\n".as_slice(), &[b'x'; 10_000]].concat();
        assert_eq!(heard(request).await.unwrap(), HTTP_RESPONSE);
        // The server has no certificate, and more data follows the client's first record.
        let noise = [client_hello().as_slice(), &[0; 10_000]].concat();
        assert_eq!(heard(noise).await.unwrap().first(), Some(&ALERT));
    }

    /// The content type of a TLS alert record.
    const ALERT: u8 = 21;

    fn client_hello() -> Vec<u8> {
        let provider = Arc::new(pharos_http_client::crypto_provider());
        let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
        let client = builder.with_root_certificates(RootCertStore::empty()).with_no_client_auth();
        let mut hello = Vec::new();
        let mut client = ClientConnection::new(Arc::new(client), "a.example".try_into().unwrap()).unwrap();
        client.write_tls(&mut hello).unwrap();
        hello
    }
}
