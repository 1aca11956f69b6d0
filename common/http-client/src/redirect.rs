//! Redirect handling: which redirects are followed, and which headers are forwarded. The rules are those of Go's HTTP
//! client, which Prometheus also applies to its own headers.

use http::header::{AUTHORIZATION, COOKIE, LOCATION, PROXY_AUTHENTICATE, PROXY_AUTHORIZATION, WWW_AUTHENTICATE};
use http::{HeaderMap, StatusCode};
use reqwest::Url;

/// The maximum number of redirects that one request follows.
pub const REDIRECTS_MAX: usize = 10;

/// The state of one request across its redirects.
#[derive(Debug)]
pub(super) struct RedirectChain {
    host: String,
    pub(super) at: Url,
    /// Whether the request was redirected to a foreign host, which must not receive credentials or cookies. This stays
    /// true even after a redirect back to the original host.
    pub(super) has_left: bool,
}

impl RedirectChain {
    pub(super) fn new(url: &Url) -> Self {
        Self { host: host(url), at: url.clone(), has_left: false }
    }

    /// Advances to the redirect target of a response. Returns `false` if there is none, in which case the response is
    /// final.
    pub(super) fn follow(&mut self, status: StatusCode, headers: &HeaderMap) -> bool {
        let is_redirect = matches!(
            status,
            StatusCode::MOVED_PERMANENTLY
                | StatusCode::FOUND
                | StatusCode::SEE_OTHER
                | StatusCode::TEMPORARY_REDIRECT
                | StatusCode::PERMANENT_REDIRECT
        );
        let location = headers.get(LOCATION).filter(|_| is_redirect).and_then(|value| value.to_str().ok());
        let next = location.and_then(|location| self.at.join(location).ok());
        let Some(next) = next.filter(|next| matches!(next.scheme(), "http" | "https")) else { return false };
        self.has_left |= !is_within(&host(&next), &self.host);
        self.at = next;
        true
    }
}

fn host(url: &Url) -> String {
    url.host_str().unwrap_or_default().to_ascii_lowercase()
}

/// Returns whether `host` is `domain` or one of its subdomains. The port and the scheme are ignored.
fn is_within(host: &str, domain: &str) -> bool {
    let is_address = || host.contains([':', '%']);
    host == domain || !is_address() && host.strip_suffix(domain).is_some_and(|rest| rest.ends_with('.'))
}

/// Removes the headers that must not be sent to a foreign host.
pub(super) fn remove_sensitive(headers: &mut HeaderMap) {
    for name in [AUTHORIZATION, COOKIE, PROXY_AUTHENTICATE, PROXY_AUTHORIZATION, WWW_AUTHENTICATE] {
        headers.remove(name);
    }
    headers.remove("cookie2");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_foreign_host_is_remembered() {
        let mut course = RedirectChain::new(&Url::parse("http://Example.com/a").unwrap());
        for (location, at, has_left) in [
            ("/b", "http://example.com/b", false),
            ("https://example.com:8443/c", "https://example.com:8443/c", false),
            ("http://www.example.com/", "http://www.example.com/", false),
            ("http://badexample.com/", "http://badexample.com/", true),
            ("http://example.com/d", "http://example.com/d", true),
        ] {
            let headers = HeaderMap::from_iter([(LOCATION, location.parse().unwrap())]);
            assert!(course.follow(StatusCode::FOUND, &headers));
            assert_eq!((course.at.as_str(), course.has_left), (at, has_left));
        }
    }

    #[test]
    fn a_response_without_a_usable_redirect_is_final() {
        let to = |location: &str| HeaderMap::from_iter([(LOCATION, location.parse().unwrap())]);
        for (status, headers) in [(200, to("/b")), (300, to("/b")), (302, HeaderMap::new()), (302, to("ftp://a/"))] {
            let mut course = RedirectChain::new(&Url::parse("http://a/").unwrap());
            assert!(!course.follow(StatusCode::from_u16(status).unwrap(), &headers), "{status} {headers:?}");
        }
    }
}
