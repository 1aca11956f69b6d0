//! Sends a request with any method and follows its redirects.

use bytes::Bytes;
use futures::future::BoxFuture;
use http::header::{CONTENT_TYPE, LOCATION};
use http::{HeaderMap, Method, StatusCode};
use reqwest::{Response, Url};

use super::redirect::RedirectChain;
use super::{HttpClient, REDIRECTS_MAX, RequestError};

impl HttpClient {
    /// Sends a request and returns like [`HttpClient::get`]. For methods other than GET, only 307 and 308 redirects are
    /// followed, because the others would turn the request into a GET without a body.
    pub async fn send(
        &self,
        method: Method,
        url: &Url,
        headers: &HeaderMap,
        body: Bytes,
    ) -> Result<Response, RequestError> {
        self.exchange(method, url, headers, body, |_| false).await
    }

    /// Like [`HttpClient::send`], but also follows a 302 that points to the result of the request, with a GET.
    pub async fn submit(
        &self,
        method: Method,
        url: &Url,
        headers: &HeaderMap,
        body: Bytes,
    ) -> Result<Response, RequestError> {
        let has_result =
            |response: &Response| response.status() == StatusCode::FOUND && Self::points_to_result(response);
        self.exchange(method, url, headers, body, has_result).await
    }

    /// Returns whether a redirect leads to another resource. One that only changes the scheme, the host or a trailing
    /// slash means that the address has moved, and that the request was not carried out.
    pub fn points_to_result(response: &Response) -> bool {
        let from = response.url();
        let location = response.headers().get(LOCATION).and_then(|location| location.to_str().ok());
        location.and_then(|location| from.join(location).ok()).is_some_and(|to| {
            let is_same_address = to.origin() == from.origin() && to.path() == from.path();
            is_same_address || to.path().trim_end_matches('/') != from.path().trim_end_matches('/')
        })
    }

    fn exchange<'a>(
        &'a self,
        mut method: Method,
        url: &'a Url,
        headers: &'a HeaderMap,
        mut body: Bytes,
        continues_with_get: fn(&Response) -> bool,
    ) -> BoxFuture<'a, Result<Response, RequestError>> {
        Box::pin(async move {
            let connections = self.0.transport.connections().map_err(|error| RequestError::client(url, error))?;

            let mut course = RedirectChain::new(url);
            let mut headers = headers.clone();
            let mut secrets = connections.proxy_secrets.clone();
            secrets.add_url(url);

            for _ in 0..=REDIRECTS_MAX {
                let sent = self.headers(&course, &headers).await.map_err(|error| RequestError::client(url, error))?;
                secrets.add_headers(&sent);
                let request =
                    connections.client.request(method.clone(), course.at.clone()).headers(sent).body(body.clone());
                let mut response =
                    connections.send(request).await.map_err(|error| RequestError::transport(url, &error))?;

                if continues_with_get(&response) {
                    (method, body) = (Method::GET, Bytes::new());
                    headers.remove(CONTENT_TYPE);
                }

                let is_kept = method == Method::GET
                    || matches!(response.status(), StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT);
                if !is_kept || !self.follow(&mut course, &response) {
                    response.extensions_mut().insert(secrets);
                    return Ok(response);
                }
            }

            Err(RequestError::redirects(url))
        })
    }
}
