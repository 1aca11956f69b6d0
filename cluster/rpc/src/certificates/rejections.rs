//! Remembers which peers have rejected which files, because a peer that restarts would still reject them.
//!
//! A rejection lapses, so that a dead peer cannot hold the files back for good.

use std::time::Duration;

use crate::tls::TlsOptions;

/// How long a rejection counts after the peer has last made it.
const LIFETIME: Duration = Duration::from_secs(15 * 60);

/// The recent rejections. All times are monotonic.
#[derive(Default)]
pub(super) struct Rejections(Vec<Rejection>);

struct Rejection {
    address: String,
    options: TlsOptions,
    at: Duration,
}

impl Rejections {
    pub(super) fn insert(&mut self, address: &str, options: &TlsOptions, now: Duration) {
        self.remove(address, options);
        self.0.retain(|it| it.counts(now));
        self.0.push(Rejection { address: address.to_owned(), options: options.clone(), at: now });
    }

    pub(super) fn remove(&mut self, address: &str, options: &TlsOptions) {
        self.0.retain(|it| !it.concerns(address, options));
    }

    pub(super) fn contains(&self, address: &str, options: &TlsOptions, now: Duration) -> bool {
        self.0.iter().any(|it| it.concerns(address, options) && it.counts(now))
    }
}

impl Rejection {
    fn concerns(&self, address: &str, options: &TlsOptions) -> bool {
        self.address == address && self.options == *options
    }

    fn counts(&self, now: Duration) -> bool {
        now.saturating_sub(self.at) < LIFETIME
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejection_counts_for_its_peer_and_its_files_until_it_lapses() {
        let files = |ca: u8| TlsOptions { cert: Vec::new(), key: Vec::new(), ca: vec![ca] };
        let mut rejections = Rejections::default();
        rejections.insert("c", &files(1), Duration::ZERO);
        rejections.remove("c", &files(2));
        assert!(rejections.contains("c", &files(1), LIFETIME / 2));
        assert!(!rejections.contains("c", &files(1), LIFETIME));
        assert!(!rejections.contains("c", &files(2), Duration::ZERO));
        assert!(!rejections.contains("b", &files(1), Duration::ZERO));
        rejections.remove("c", &files(1));
        assert!(!rejections.contains("c", &files(1), Duration::ZERO));
    }
}
