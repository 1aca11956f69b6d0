//! Form-encoded requests to the AWS query APIs, signed with SigV4 or unsigned.

use http::header::CONTENT_TYPE;
use http::{HeaderValue, Method};
use pharos_http_client::cloud::aws::{Keys, Scope, sign};
use url::Url;

use super::rejected;
use crate::send::SendResult;
use crate::send::request::Request;

pub(super) fn unsigned(url: Url, form: String) -> Request {
    let mut request = Request::new(Method::POST, url);
    request.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded"));
    request.body = form.into_bytes();
    request
}

pub(super) fn signed(url: Url, form: String, keys: &Keys, scope: Scope<'_>) -> Result<Request, SendResult> {
    let mut request = unsigned(url.clone(), form);
    let signed = sign(&request.method, &url, &request.body, &mut request.headers, keys, scope);
    signed.map_err(|error| rejected(&format!("cannot sign the request: {error}")))?;
    Ok(request)
}
