//! Refuses state-changing requests that a page of another origin makes a browser send. CORS does not prevent them: it
//! only hides the response, and a form is submitted without a preflight request.

use http::{HeaderMap, Method, Request, Uri, header};

/// The routes that accept POST but only read.
const READING_ROUTES: [&str; 12] = [
    "query",
    "query_range",
    "query_exemplars",
    "format_query",
    "parse_query",
    "parse_matchers",
    "explain",
    "sql",
    "labels",
    "series",
    "read",
    "status/retention",
];

/// The flags that decide which origins may change state.
#[derive(Clone, Copy, Debug)]
pub(super) struct Policy<'a> {
    pub(super) cors_origin: Option<&'a regex::Regex>,
    pub(super) external_url: &'a str,
    pub(super) route_prefix: &'a str,
}

impl Policy<'_> {
    pub(super) fn allows<B>(&self, request: &Request<B>) -> bool {
        let headers = request.headers();
        if !self.changes_state(request.method(), request.uri().path()) || is_from_grafana(headers) {
            return true;
        }
        let origin = headers.get(header::ORIGIN).map(|origin| origin.to_str().unwrap_or("null"));
        if origin.is_some_and(|origin| self.is_named(origin) || self.is_external(origin)) {
            return true;
        }
        // Browsers send this header over HTTPS and to localhost. It stays right when a proxy rewrites the host.
        match (text(headers, "sec-fetch-site"), origin) {
            (Some(site), _) => matches!(site, "same-origin" | "none"),
            (None, Some(origin)) => is_own(origin, request),
            (None, None) => true,
        }
    }

    fn changes_state(&self, method: &Method, path: &str) -> bool {
        let path = path.strip_prefix(self.route_prefix).unwrap_or(path);
        let path = path.strip_prefix("/mimir").unwrap_or(path);
        let route = path.strip_prefix("/prometheus").unwrap_or(path).strip_prefix("/api/v1/");
        !method.is_safe() && !route.is_some_and(|route| READING_ROUTES.contains(&route))
    }

    /// Returns whether `--web.cors.origin` names the origin. A pattern that matches any host names none.
    fn is_named(&self, origin: &str) -> bool {
        let scheme = origin.split_once("://").map_or("https", |(scheme, _)| scheme);
        let any_other = format!("{scheme}://any-other-host.invalid");
        self.cors_origin.is_some_and(|pattern| pattern.is_match(origin) && !pattern.is_match(&any_other))
    }

    fn is_external(&self, origin: &str) -> bool {
        let (Ok(origin), Ok(external)) = (origin.parse::<Uri>(), self.external_url.parse::<Uri>()) else {
            return false;
        };
        origin.scheme() == external.scheme() && external.authority().is_some_and(|own| has_host(&origin, own.as_str()))
    }
}

/// Grafana checks the origin itself, and its data source proxy may pass on the browser's headers. A foreign page cannot
/// send these headers, because the response to a preflight request does not allow them.
fn is_from_grafana(headers: &HeaderMap) -> bool {
    headers.contains_key("x-grafana-org-id")
        || text(headers, "user-agent").is_some_and(|agent| agent.starts_with("Grafana/"))
}

/// Returns whether the origin is the host that the browser addressed.
fn is_own<B>(origin: &str, request: &Request<B>) -> bool {
    let Ok(origin) = origin.parse::<Uri>() else { return false };
    let forwarded = text(request.headers(), "x-forwarded-host").and_then(|hosts| hosts.split(',').next());
    let hosts = [text(request.headers(), "host"), request.uri().authority().map(|own| own.as_str()), forwarded];
    hosts.into_iter().flatten().any(|host| has_host(&origin, host.trim()))
}

/// Returns whether an origin has the given host and port. The default port of its scheme may be left out.
fn has_host(origin: &Uri, host: &str) -> bool {
    let (Some(scheme), Some(authority)) = (origin.scheme_str(), origin.authority()) else { return false };
    let default_port = if scheme == "https" { ":443" } else { ":80" };
    let short = |host: &str| host.strip_suffix(default_port).unwrap_or(host).to_ascii_lowercase();
    short(authority.as_str()) == short(host)
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allows(pattern: &str, method: &str, path: &str, headers: &[(&str, &str)]) -> bool {
        let pattern = regex::Regex::new(&format!("^(?:{pattern})$")).unwrap();
        let cors_origin = Some(&pattern);
        let request = Request::builder().method(method).uri(path).header("host", "node:9090");
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let policy = Policy { cors_origin, external_url: "https://metrics.example:443/p", route_prefix: "/p" };
        policy.allows(&request.body(()).unwrap())
    }

    #[test]
    fn a_foreign_origin_may_read_but_not_change() {
        let foreign = [("origin", "http://other.example")];
        for (method, path) in
            [("GET", "/p/api/v2/alerts"), ("POST", "/p/api/v1/query"), ("POST", "/p/prometheus/api/v1/series")]
        {
            assert!(allows(".*", method, path, &foreign), "{path}");
        }
        for (method, path) in [
            ("POST", "/p/-/quit"),
            ("POST", "/p/api/v1/write"),
            ("DELETE", "/p/api/v2/silence/a"),
            ("POST", "/p/pushgateway/metrics/job/api/v1/query"),
        ] {
            assert!(!allows(".*", method, path, &foreign), "{path}");
        }
    }

    #[test]
    fn only_a_pattern_that_names_the_origin_allows_changes() {
        let changes = |pattern| allows(pattern, "POST", "/p/-/quit", &[("origin", "https://ui.example")]);
        assert!(
            changes(r"https://ui\.example") && changes(r"https://(a|ui)\.example") && changes(r"https://.*\.example")
        );
        assert!(!changes(".*") && !changes(".+") && !changes("https://.*") && !changes("https://other"));
    }

    #[test]
    fn own_pages_proxies_and_other_clients_may_change() {
        let changes = |headers: &[(&str, &str)]| allows(".*", "POST", "/p/api/v2/silences", headers);
        assert!(changes(&[]));
        assert!(changes(&[("origin", "http://node:9090")]));
        assert!(changes(&[("origin", "https://metrics.example")]));
        assert!(changes(&[("origin", "http://proxy"), ("x-forwarded-host", "proxy:80, inner")]));
        assert!(changes(&[("origin", "https://proxy"), ("sec-fetch-site", "same-origin")]));
        assert!(changes(&[("origin", "http://grafana:3000"), ("user-agent", "Grafana/9.0.0")]));
        for origin in ["http://node:9091", "http://node", "http://metrics.example", "null", ""] {
            assert!(!changes(&[("origin", origin)]), "{origin}");
        }
        assert!(!changes(&[("sec-fetch-site", "cross-site")]));
    }
}
