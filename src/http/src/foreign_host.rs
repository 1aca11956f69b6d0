//! Refuses requests for foreign names on a node that listens only on loopback.
//!
//! A web page can make its own name resolve to 127.0.0.1, which is called DNS rebinding. The browser then takes the node
//! for the page's origin, and only `Host` tells the difference.

use http::request::Parts;
use http::{Uri, header};

use crate::local_client::{host, is_local_name};

/// Returns the reason for a refusal, unless the request addresses a local name or one that the flags give this node.
pub(crate) fn refusal(request: &Parts, external_url: &str, listen_addresses: &[String]) -> Option<String> {
    let name = match host(request) {
        Some(host) if is_local_name(host.host()) => return None,
        Some(host) => host.host().to_owned(),
        // A request without the header does not come from a browser.
        None => String::from_utf8_lossy(request.headers.get(header::HOST)?.as_bytes()).into_owned(),
    };

    let mut own = listen_addresses.iter().map(String::as_str).chain([external_url]);
    let is_own = own.any(|text| text.parse::<Uri>().is_ok_and(|uri| uri.host().is_some_and(|own| is_same(own, &name))));
    (!is_own).then(|| {
        format!(
            "this node listens only on loopback, and does not serve the host {name:?}: behind a proxy, set \
             --web.external-url to the URL that clients use, or make the proxy send Host: localhost and X-Forwarded-For"
        )
    })
}

fn is_same(one: &str, other: &str) -> bool {
    one.trim_end_matches('.').eq_ignore_ascii_case(other.trim_end_matches('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_served(host: Option<&str>) -> bool {
        let request = host.into_iter().fold(http::Request::get("/"), |request, host| request.header("host", host));
        let request = request.body(()).unwrap().into_parts().0;
        refusal(&request, "https://metrics.example/prefix", &["machine:9090".to_owned()]).is_none()
    }

    #[test]
    fn only_local_names_and_those_in_the_flags_are_served() {
        for host in ["localhost:1", "127.0.0.1", "[::1]:1", "Metrics.Example.:8443", "machine:9090"] {
            assert!(is_served(Some(host)), "{host}");
        }
        for host in ["other.example", "localhost.example", "a.metrics.example", "a{b}.example"] {
            assert!(!is_served(Some(host)), "{host}");
        }
        assert!(is_served(None));
    }
}
