//! Where redirects lead, and what may go with them: the rules of Go's HTTP client, which Prometheus applies to its own headers too.

use http::header::{AUTHORIZATION, COOKIE, LOCATION, PROXY_AUTHENTICATE, PROXY_AUTHORIZATION, WWW_AUTHENTICATE};
use http::{HeaderMap, StatusCode};
use reqwest::Url;

/// Redirects that one request follows.
pub const REDIRECTS_MAX: usize = 10;

/// The way of one request.
#[derive(Debug)]
pub(super) struct RedirectChain {
    host: String,
    pub(super) at: Url,
    /// Whether it has been on a foreign host, on which credentials and cookies have no business. It stays so on the way back.
    pub(super) has_left: bool,
}

impl RedirectChain {
    pub(super) fn new(url: &Url) -> Self {
        Self { host: host(url), at: url.clone(), has_left: false }
    }

    /// Goes on to where an answer leads. `false` where it leads nowhere: it is the answer then.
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

/// Whether it is that host or one in its domain. The port and the scheme do not matter.
fn is_within(host: &str, domain: &str) -> bool {
    let is_address = || host.contains([':', '%']);
    host == domain || !is_address() && host.strip_suffix(domain).is_some_and(|rest| rest.ends_with('.'))
}

/// Takes away what a foreign host must not see.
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
    fn what_leads_nowhere_is_the_answer() {
        let to = |location: &str| HeaderMap::from_iter([(LOCATION, location.parse().unwrap())]);
        for (status, headers) in [(200, to("/b")), (300, to("/b")), (302, HeaderMap::new()), (302, to("ftp://a/"))] {
            let mut course = RedirectChain::new(&Url::parse("http://a/").unwrap());
            assert!(!course.follow(StatusCode::from_u16(status).unwrap(), &headers), "{status} {headers:?}");
        }
    }
}
