//! Sends a request with any method and follows its redirects.

use bytes::Bytes;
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
        let connections = self.0.transport.connections().map_err(|error| RequestError::client(url, error))?;
        let mut course = RedirectChain::new(url);
        for _ in 0..=REDIRECTS_MAX {
            let headers = self.headers(&course, headers).await.map_err(|error| RequestError::client(url, error))?;
            let request =
                connections.client.request(method.clone(), course.at.clone()).headers(headers).body(body.clone());
            let response = connections.send(request).await.map_err(|error| RequestError::transport(url, &error))?;
            let is_kept = method == Method::GET
                || matches!(response.status(), StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT);
            if !is_kept || !self.follow(&mut course, &response) {
                return Ok(response);
            }
        }
        Err(RequestError::redirects(url))
    }
}
