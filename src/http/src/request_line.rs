//! Escapes request lines that users type by hand, such as `curl -g
//! 'http://localhost:9090/api/v1/series?match[]=up{job="a"}'`. Some PromQL characters must be escaped in a URL.
//! Prometheus accepts them unescaped but hyper rejects the request, so this module escapes them before hyper reads
//! them. It also breaks lines that are too long for hyper, as [`super::long_query`] describes.
//!
//! Invariant: only HTTP/1 request lines are changed. They are located by means of `Content-Length`. After a request
//! whose length is ambiguous or is given in another way, nothing more on the connection is changed.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, Bytes};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::long_query::{LINE_BYTES_MAX, line_break};

/// Number of bytes of each header line that are inspected. The relevant headers are shorter.
const HEADER_BYTES_MAX: usize = 64;

/// A stream that escapes request lines so that hyper accepts them.
pub(crate) struct Escaping<S> {
    stream: S,
    state: ParseState,
    /// Escaped bytes that were read from the inner stream and have not been returned yet.
    escaped: Bytes,
}

impl<S> Escaping<S> {
    pub(crate) fn new(stream: S) -> Self {
        Self { stream, state: ParseState::default(), escaped: Bytes::new() }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Escaping<S> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, read: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.escaped.is_empty() {
            let before = read.filled().len();
            ready!(Pin::new(&mut self.stream).poll_read(context, read))?;
            let fresh = &read.filled()[before..];
            let unescaped = self.state.pass(fresh);
            if unescaped.is_empty() {
                return Poll::Ready(Ok(()));
            }
            self.escaped = escape(fresh, &unescaped).into();
            read.set_filled(before);
        }
        let now = self.escaped.len().min(read.remaining());
        read.put_slice(&self.escaped[..now]);
        self.escaped.advance(now);
        Poll::Ready(Ok(()))
    }
}

/// A change to one byte of a request line.
#[derive(Clone, Copy, Debug)]
enum Edit {
    Escape,
    BreakBefore,
}

fn escape(bytes: &[u8], positions: &[(usize, Edit)]) -> Vec<u8> {
    let mut out = Vec::with_capacity(bytes.len() + 2 * positions.len());
    let mut from = 0;
    for &(at, edit) in positions {
        out.extend_from_slice(&bytes[from..at]);
        let (text, replaced) = match edit {
            Edit::Escape => (format!("%{:02X}", bytes[at]), 1),
            Edit::BreakBefore => (line_break(), 0),
        };
        out.extend_from_slice(text.as_bytes());
        from = at + replaced;
    }
    out.extend_from_slice(&bytes[from..]);
    out
}

/// The part of a request that the next byte of the connection belongs to.
#[derive(Debug)]
enum ParseState {
    RequestLine(RequestLine),
    Headers(Headers),
    Body {
        left: u64,
    },
    /// The framing is no longer known, so nothing more is changed.
    Unknown,
}

impl Default for ParseState {
    fn default() -> Self {
        Self::RequestLine(RequestLine::default())
    }
}

impl ParseState {
    /// Advances the state past `bytes` and returns the positions of the bytes that must be changed.
    fn pass(&mut self, bytes: &[u8]) -> Vec<(usize, Edit)> {
        let mut unescaped = Vec::new();
        let mut at = 0;
        while at < bytes.len() {
            let rest = &bytes[at..];
            let begin = at;
            at += match self {
                Self::RequestLine(_) | Self::Headers(_) => {
                    self.pass_line(rest, |i, edit| unescaped.push((begin + i, edit)))
                }
                Self::Body { left } => {
                    let now = (*left).min(rest.len() as u64);
                    *left -= now;
                    if *left == 0 {
                        *self = Self::default();
                    }
                    now as usize
                }
                Self::Unknown => break,
            };
        }

        unescaped
    }

    /// Consumes input up to the end of the current line and returns the number of bytes consumed.
    fn pass_line(&mut self, rest: &[u8], escape: impl FnMut(usize, Edit)) -> usize {
        let end = rest.iter().position(|&byte| byte == b'\n');
        let line = &rest[..end.unwrap_or(rest.len())];
        match self {
            Self::RequestLine(request) => request.pass(line, escape),
            Self::Headers(headers) => headers.pass(line),
            Self::Body { .. } | Self::Unknown => {}
        }
        if end.is_some() {
            *self = std::mem::take(self).next_line();
        }
        line.len() + usize::from(end.is_some())
    }

    fn next_line(self) -> Self {
        match self {
            Self::RequestLine(line) => line.next(),
            Self::Headers(headers) => headers.next(),
            other => other,
        }
    }
}

#[derive(Debug, Default)]
struct RequestLine {
    has_text: bool,
    has_space: bool,
    in_query: bool,
    /// The length of the line so far, after escaping.
    bytes: usize,
    /// Whether the line has been broken, or its URL has ended.
    is_unbreakable: bool,
}

impl RequestLine {
    fn pass(&mut self, piece: &[u8], mut escape: impl FnMut(usize, Edit)) {
        for (i, byte) in piece.iter().enumerate() {
            self.has_text |= *byte != b'\r';
            self.has_space |= *byte == b' ';
            self.is_unbreakable |= self.in_query && matches!(byte, b' ' | b'\r');
            if self.in_query && !self.is_unbreakable && self.bytes >= LINE_BYTES_MAX {
                self.is_unbreakable = true;
                escape(i, Edit::BreakBefore);
            }
            self.in_query |= *byte == b'?';
            self.bytes += 1;
            if self.in_query && matches!(byte, b'"' | b'<' | b'>') {
                self.bytes += 2;
                escape(i, Edit::Escape);
            }
        }
    }

    fn next(self) -> ParseState {
        match self {
            // Empty lines before a request are skipped.
            Self { has_text: false, .. } => ParseState::default(),
            // The HTTP/2 preface contains a line that is not a request line.
            Self { has_space: false, .. } => ParseState::Unknown,
            _ => ParseState::Headers(Headers::default()),
        }
    }
}

#[derive(Debug, Default)]
struct Headers {
    /// The inspected prefix of the current header line.
    line: Vec<u8>,
    body_bytes: Option<u64>,
}

impl Headers {
    fn pass(&mut self, piece: &[u8]) {
        let bytes_left = HEADER_BYTES_MAX - self.line.len();
        self.line.extend_from_slice(&piece[..piece.len().min(bytes_left)]);
    }

    fn next(mut self) -> ParseState {
        let is_cut = self.line.len() == HEADER_BYTES_MAX;
        let line = self.line.strip_suffix(b"\r").unwrap_or(&self.line);
        if line.is_empty() {
            return match self.body_bytes {
                None | Some(0) => ParseState::default(),
                Some(left) => ParseState::Body { left },
            };
        }

        let name_end = line.iter().position(|&byte| byte == b':').unwrap_or(line.len());
        let is = |name: &str| line[..name_end].eq_ignore_ascii_case(name.as_bytes());
        if is("content-length") {
            let length = line.get(name_end + 1..).filter(|_| !is_cut).and_then(number);
            if length.is_none() || self.body_bytes.is_some() {
                return ParseState::Unknown;
            }
            self.body_bytes = length;
        } else if is("transfer-encoding") || is("upgrade") || is("expect") {
            // With `Expect`, the body may never be sent at all.
            return ParseState::Unknown;
        }

        self.line.clear();
        ParseState::Headers(self)
    }
}

fn number(text: &[u8]) -> Option<u64> {
    let digits = text.trim_ascii();
    let digits = std::str::from_utf8(digits).ok().filter(|_| digits.iter().all(u8::is_ascii_digit))?;
    digits.parse().ok()
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Escaping<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;

    use super::*;

    /// Returns what hyper reads from a connection that delivers `sent` in pieces of `size` bytes.
    async fn read(sent: &str, size: usize) -> String {
        let mut stream = Escaping::new(Slowly { sent: sent.as_bytes(), size });
        let mut out = String::new();
        stream.read_to_string(&mut out).await.unwrap();
        out
    }

    struct Slowly<'a> {
        sent: &'a [u8],
        size: usize,
    }

    impl AsyncRead for Slowly<'_> {
        fn poll_read(mut self: Pin<&mut Self>, _: &mut Context<'_>, read: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
            let now = self.size.min(self.sent.len()).min(read.remaining());
            read.put_slice(&self.sent[..now]);
            self.sent = &self.sent[now..];
            Poll::Ready(Ok(()))
        }
    }

    async fn check(sent: &str, expected: &str) {
        for size in [1, 2, 3, 7, 1000] {
            assert_eq!(read(sent, size).await, expected, "{size} bytes at a time");
        }
    }

    #[tokio::test]
    async fn unescaped_characters_are_escaped_only_in_request_lines() {
        check(
            "GET /q?query=up{a=\"b\"}>0 HTTP/1.1\r\nx: ?\"<>\r\n\r\nPOST /w?a=<1 HTTP/1.1\r\nContent-Length: 12\r\n\r\nGET /?\">\r\n\r\n\r\nGET /?> HTTP/1.1\n\n",
            "GET /q?query=up{a=%22b%22}%3E0 HTTP/1.1\r\nx: ?\"<>\r\n\r\nPOST /w?a=%3C1 HTTP/1.1\r\nContent-Length: 12\r\n\r\nGET /?\">\r\n\r\n\r\nGET /?%3E HTTP/1.1\n\n",
        )
        .await;
    }

    #[tokio::test]
    async fn behind_a_body_of_unknown_length_nothing_is_changed() {
        for header in [
            "Transfer-Encoding: chunked",
            "expect: 100-continue",
            "content-length: 1\r\ncontent-length: 2",
            "content-length: +1",
        ] {
            let sent = format!("POST /?> HTTP/1.1\r\n{header}\r\n\r\nGET /?> HTTP/1.1\r\n\r\n");
            check(&sent, &sent.replacen('>', "%3E", 1)).await;
        }
        let http2 = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n?\">";
        check(http2, http2).await;
    }
}
