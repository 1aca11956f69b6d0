//! Redirects paths with a doubled or trailing slash, which are common when URLs are concatenated. The redirect leads to
//! the intended path and has the status that Go's servers use.

use axum::response::{IntoResponse, Response};
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode, header};

use super::long_query;

/// Returns a redirect for a path that matches no route, if the path can be corrected.
pub(crate) fn corrected(request: &Parts, route_prefix: &str, external_prefix: &str) -> Option<Response> {
    let Parts { method, uri, .. } = request;
    let clean = clean(uri.path());
    let path = if clean == "/" { "/" } else { clean.trim_end_matches('/') };
    if path == uri.path() {
        return None;
    }

    let is_read = matches!(*method, Method::GET | Method::HEAD);
    // A trailing slash is never valid, so browsers may cache that redirect.
    let status = match is_read && clean == uri.path() {
        true => StatusCode::MOVED_PERMANENTLY,
        false => StatusCode::TEMPORARY_REDIRECT,
    };

    // A proxy may have removed or added a prefix, so redirect to the external path.
    let below = path.strip_prefix(route_prefix).filter(|rest| rest.is_empty() || rest.starts_with('/'));
    let outside = match below {
        Some(rest) => format!("{external_prefix}{rest}"),
        None => path.to_owned(),
    };

    let query = long_query::suffix(request);
    // Browsers treat a backslash as a slash, and two leading slashes as the start of another host.
    let location = format!("{}{query}", outside.replace('\\', "%5C"));
    Some((status, [(header::LOCATION, HeaderValue::try_from(location).ok()?)]).into_response())
}

/// Removes empty, `.` and `..` segments from a path. A trailing slash is kept.
fn clean(path: &str) -> String {
    let mut parts: Vec<&str> = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    let end = if path.ends_with('/') && !parts.is_empty() { "/" } else { "" };
    format!("/{}{end}", parts.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(method: Method, uri: &str, prefixes: (&str, &str)) -> Option<(u16, String)> {
        let (request, ()) = http::Request::builder().method(method).uri(uri).body(()).unwrap().into_parts();
        let response = corrected(&request, prefixes.0, prefixes.1)?;
        Some((response.status().as_u16(), response.headers()[header::LOCATION].to_str().unwrap().to_owned()))
    }

    #[test]
    fn extra_slashes_are_removed() {
        let to = |status, location: &str| Some((status, location.to_owned()));
        for (uri, expected) in [
            ("//api/v1/query?query=up", to(307, "/api/v1/query?query=up")),
            ("/api//v1/./x/../query", to(307, "/api/v1/query")),
            ("/metrics/", to(301, "/metrics")),
            ("//metrics/", to(307, "/metrics")),
            ("/metrics", None),
            ("/", None),
            ("//", to(307, "/")),
            ("/\\\\example.org/", to(301, "/%5C%5Cexample.org")),
        ] {
            assert_eq!(sent(Method::GET, uri, ("", "")), expected, "{uri}");
        }
        assert_eq!(sent(Method::POST, "/api/v1/write/", ("", "")), to(307, "/api/v1/write"));
    }

    #[test]
    fn a_redirect_uses_the_external_prefix() {
        let location = |prefixes| sent(Method::GET, "/in/metrics/", prefixes).unwrap().1;
        assert_eq!(location(("/in", "/out")), "/out/metrics");
        assert_eq!(location(("", "/out")), "/out/in/metrics");
    }
}
