//! Response bodies that keep a guard alive, so that the memory charged for a response is released only after it is
//! sent.

use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use http_body::{Frame, SizeHint};

/// Keeps `kept` alive until the response is sent or abandoned.
pub(crate) fn until_sent(response: Response, kept: impl Send + Unpin + 'static) -> Response {
    observed_until_sent(response, kept, |_, _| ())
}

/// Like `until_sent`, but also calls `observe` with the size of each frame that is sent.
pub(crate) fn observed_until_sent<T: Send + Unpin + 'static>(
    response: Response,
    kept: T,
    observe: fn(&mut T, usize),
) -> Response {
    response.map(|body| Body::new(GuardedBody { body, kept, observe }))
}

struct GuardedBody<T> {
    body: Body,
    kept: T,
    observe: fn(&mut T, usize),
}

impl<T: Unpin> http_body::Body for GuardedBody<T> {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(context);
        if let Poll::Ready(Some(Ok(frame))) = &frame {
            let Self { kept, observe, .. } = &mut *self;
            observe(kept, frame.data_ref().map_or(0, Bytes::len));
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
