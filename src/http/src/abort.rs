//! Aborts a response whose status has been sent, after a last text that gives the reason.

use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use http_body::Frame;
use tokio::sync::oneshot;

/// The server drops this once it has written the bytes.
struct LastText {
    bytes: Vec<u8>,
    _unwritten: oneshot::Sender<()>,
}

impl AsRef<[u8]> for LastText {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Returns the end of a body. The error waits for the text, because it makes the server discard what it has buffered.
pub(crate) fn abort_after<E>(bytes: Vec<u8>, error: E) -> impl Stream<Item = Result<Frame<Bytes>, E>> {
    let (sender, written) = oneshot::channel();
    let text = Bytes::from_owner(LastText { bytes, _unwritten: sender });
    // The compression keeps a frame until it gets the next one.
    stream::iter([Ok(Frame::data(text)), Ok(Frame::data(Bytes::new()))]).chain(stream::once(async {
        written.await.ok();
        // This lets the server flush a layer that has copied the text.
        tokio::task::yield_now().await;
        Err(error)
    }))
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::time::Duration;

    use http_body_util::StreamBody;
    use hyper::server::conn::http1;
    use hyper::service::service_fn;
    use hyper_util::rt::TokioIo;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_client_gets_the_reason_but_no_last_chunk() {
        let (mut client, server) = tokio::io::duplex(64);
        let respond = |_| async {
            let start = stream::iter([Ok(Frame::data(Bytes::from(vec![b'x'; 1000])))]);
            let body = StreamBody::new(start.chain(abort_after(b"reason".to_vec(), "failed")));
            Ok::<_, Infallible>(http::Response::new(body))
        };
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(server), service_fn(respond)));
        client.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
        let mut response = String::new();
        client.read_to_string(&mut response).await.unwrap();
        assert!(response.ends_with("x\r\n6\r\nreason\r\n"), "{response}");
    }
}
