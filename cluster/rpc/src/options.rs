//! RPC limits and timeouts, and their defaults.

use std::num::NonZeroU64;
use std::time::Duration;

/// Limits and timeouts of a [`super::Network`].
#[derive(Clone, Debug)]
pub struct RpcOptions {
    /// Maximum number of calls to one node that are queued or awaiting a response. Default 8192.
    pub calls_max: usize,
    /// Maximum total size of the queued calls to one node. Default 32 MiB.
    pub queue_bytes_max: usize,
    /// Maximum size of a request body, a response body or a transfer header. Default 8 MiB.
    pub body_bytes_max: usize,
    /// Maximum number of calls from one node that are served concurrently. Default 8192.
    pub serving_calls_max: usize,
    /// Maximum total size of one node's requests in progress and of the unsent responses to it. Default 64 MiB.
    pub serving_bytes_max: usize,
    /// Maximum number of concurrent uploads and downloads with one node, in each direction. Default 128.
    pub transfers_max: usize,
    /// Flow-control window of one stream. Default 512 KiB. The connection window covers the windows of all streams, so
    /// a stream that is not being read does not block the others.
    pub stream_window_bytes: u32,
    /// Timeout for establishing a connection, including the TLS handshake and authentication by the peer. Default 2 s.
    pub connect_timeout: Duration,
    /// Initial backoff before a failed connection is retried. It doubles up to `retry_max`. Default 50 ms.
    pub retry_min: Duration,
    /// Maximum backoff between connection attempts. Default 1 s.
    pub retry_max: Duration,
    /// Interval at which a silent node is pinged. Default 500 ms.
    pub ping_every: Duration,
    /// A connection that has received nothing for this long is closed. Default 5 s.
    pub silence_max: Duration,
    /// How long a connection may stay open before the peer has identified itself. Default 5 s.
    pub introduction_timeout: Duration,
    /// Maximum number of open incoming connections. Default 4096.
    pub connections_max: usize,
    /// Maximum number of incoming connections whose peer has not identified itself. At the limit, the oldest is
    /// evicted. Default 256.
    pub unidentified_max: usize,
    /// Rate limit shared by all uploads of this node, which carry Raft snapshots. `None` means unlimited. The default
    /// of 100 MiB/s is below one gigabit per second, which leaves bandwidth for writes and queries.
    pub upload_bytes_per_second: Option<NonZeroU64>,
}

impl Default for RpcOptions {
    fn default() -> Self {
        Self {
            calls_max: 8192,
            queue_bytes_max: 32 << 20,
            body_bytes_max: 8 << 20,
            serving_calls_max: 8192,
            serving_bytes_max: 64 << 20,
            transfers_max: 128,
            stream_window_bytes: 512 << 10,
            connect_timeout: Duration::from_secs(2),
            retry_min: Duration::from_millis(50),
            retry_max: Duration::from_secs(1),
            ping_every: Duration::from_millis(500),
            silence_max: Duration::from_secs(5),
            introduction_timeout: Duration::from_secs(5),
            connections_max: 4096,
            unidentified_max: 256,
            upload_bytes_per_second: NonZeroU64::new(100 << 20),
        }
    }
}

impl RpcOptions {
    /// Validates the options. The error names the first field that is out of range, and its valid range.
    pub fn validate(&self) -> Result<(), String> {
        let at_least_one = [
            ("calls_max", self.calls_max),
            ("serving_calls_max", self.serving_calls_max),
            ("connections_max", self.connections_max),
            ("unidentified_max", self.unidentified_max),
        ];
        if let Some((field, _)) = at_least_one.into_iter().find(|(_, value)| *value == 0) {
            return Err(format!("{field} is 0, it has to be at least 1"));
        }

        if !(1..=1024).contains(&self.transfers_max) {
            return Err(format!("transfers_max is {}, it has to be from 1 to 1024", self.transfers_max));
        }
        if !((64 << 10)..=(1 << 20)).contains(&self.stream_window_bytes) {
            return Err(format!(
                "stream_window_bytes is {}, it has to be from 64 KiB to 1 MiB",
                self.stream_window_bytes
            ));
        }
        if !((64 << 10)..=(64 << 20)).contains(&self.body_bytes_max) {
            return Err(format!("body_bytes_max is {}, it has to be from 64 KiB to 64 MiB", self.body_bytes_max));
        }
        if self.queue_bytes_max < self.body_bytes_max || self.serving_bytes_max < self.body_bytes_max {
            return Err("queue_bytes_max and serving_bytes_max have to be at least body_bytes_max".to_owned());
        }

        if self.retry_min.is_zero() || self.retry_max < self.retry_min {
            return Err("retry_min has to be above 0 and at most retry_max".to_owned());
        }
        if self.ping_every.is_zero() || self.silence_max < self.ping_every * 2 {
            return Err("ping_every has to be above 0, silence_max at least twice that".to_owned());
        }

        Ok(())
    }

    /// Returns the maximum number of HTTP/2 streams per connection: the exchange, uploads, downloads and a few short
    /// requests.
    pub(super) fn streams_max(&self) -> u32 {
        2 * self.transfers_max as u32 + 8
    }

    /// Returns a connection window that is large enough for the windows of all streams.
    pub(super) fn connection_window_bytes(&self) -> u32 {
        self.stream_window_bytes.saturating_mul(self.streams_max()).min((1 << 31) - 1)
    }

    /// Returns the maximum size of an encoded message: a body plus its envelope.
    pub(super) fn message_bytes_max(&self) -> usize {
        self.body_bytes_max + (64 << 10)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_in_range_and_every_stream_fits_the_connection() {
        let options = RpcOptions::default();
        options.validate().expect("the defaults");
        let widest = RpcOptions { transfers_max: 1023, stream_window_bytes: 1 << 20, ..options.clone() };
        for options in [options, widest] {
            let streams = u64::from(options.streams_max()) * u64::from(options.stream_window_bytes);
            assert!(streams <= u64::from(options.connection_window_bytes()) || streams >= 1 << 31);
        }
    }

    #[test]
    fn a_field_out_of_range_is_named() {
        let check = |options: RpcOptions, field: &str| {
            let error = options.validate().expect_err(field);
            assert!(error.contains(field), "{error}");
        };
        check(RpcOptions { calls_max: 0, ..RpcOptions::default() }, "calls_max");
        check(RpcOptions { transfers_max: 0, ..RpcOptions::default() }, "transfers_max");
        check(RpcOptions { stream_window_bytes: 1, ..RpcOptions::default() }, "stream_window_bytes");
        check(RpcOptions { queue_bytes_max: 1, ..RpcOptions::default() }, "queue_bytes_max");
        check(RpcOptions { retry_max: Duration::ZERO, ..RpcOptions::default() }, "retry_max");
        check(RpcOptions { silence_max: Duration::ZERO, ..RpcOptions::default() }, "silence_max");
    }
}
