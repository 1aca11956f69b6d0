//! A write timeout for clients that stop reading. The connection is closed when a write makes no progress for too long,
//! because the response holds memory that other requests wait for.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

use super::connections::{Connection, Ongoing};
use super::unread::Watch;

/// A stream whose writes fail if the peer reads nothing for too long.
pub(crate) struct TimedWrites<S> {
    stream: S,
    watch: Watch,
    connection: Connection,
    /// The timer and the stall of the write that is currently blocked.
    gives_up: Option<(Pin<Box<Sleep>>, Ongoing)>,
    has_given_up: bool,
}

impl<S> TimedWrites<S> {
    pub(crate) fn new(stream: S, watch: Watch, connection: Connection) -> Self {
        Self { stream, watch, connection, gives_up: None, has_given_up: false }
    }

    fn watched<T>(&mut self, context: &mut Context<'_>, written: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.gives_up = None;
            return written;
        }
        let limit = self.watch.limit();
        let (gives_up, _) =
            self.gives_up.get_or_insert_with(|| (Box::pin(sleep(limit)), self.connection.begin_stall()));
        ready!(gives_up.as_mut().poll(context));
        if !std::mem::replace(&mut self.has_given_up, true) {
            self.watch.give_up();
        }
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the client stopped reading the response")))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for TimedWrites<S> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, read: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, read)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for TimedWrites<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.watched(context, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, pieces);
        self.watched(context, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(context);
        self.watched(context, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let ended = Pin::new(&mut self.stream).poll_shutdown(context);
        self.watched(context, ended)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use prometheus::Registry;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};
    use tokio::time::Instant;

    use super::super::connections::Connections;
    use super::super::unread::SendTimeout;
    use super::*;

    const LIMIT: Duration = Duration::from_secs(60);

    #[tokio::test(start_paused = true)]
    async fn a_stalled_client_times_out_and_a_slow_one_does_not() {
        let (near, mut far) = duplex(1);
        let send_timeout = SendTimeout::register(LIMIT, &Registry::new()).unwrap();
        let slot = Connections::register(1, &Registry::new()).unwrap().open();
        let mut near = TimedWrites::new(near, send_timeout.with(([127, 0, 0, 1], 1).into()), slot.connection());
        let slow = async {
            for _ in 0..4 {
                sleep(LIMIT * 2 / 3).await;
                far.read_u8().await.unwrap();
            }
        };
        let (written, ()) = tokio::join!(near.write_all(b"slow."), slow);
        written.unwrap();
        let since = Instant::now();
        assert_eq!(near.write_all(b"stuck").await.unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert_eq!(since.elapsed(), LIMIT);
    }
}
