//! Form-encoded requests to the AWS query APIs, signed with SigV4.

use http::header::CONTENT_TYPE;
use http::{HeaderValue, Method};
use pharos_http_client::cloud::aws::{Keys, Scope, sign};
use url::Url;

use super::rejected;
use crate::send::SendResult;
use crate::send::request::Request;

pub(super) fn signed(url: Url, form: String, keys: &Keys, scope: Scope<'_>) -> Result<Request, SendResult> {
    let mut request = Request::new(Method::POST, url.clone());
    request.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded"));
    request.body = form.into_bytes();
    let signed = sign(&request.method, &url, &request.body, &mut request.headers, keys, scope);
    signed.map_err(|error| rejected(&format!("cannot sign the request: {error}")))?;
    Ok(request)
}
