//! Sends signed requests to an AWS service, using that service's protocol.

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use pharos_config::discovery::AwsTargets;
use pharos_http_client::ClientError;
use pharos_http_client::cloud::aws::{Signer, endpoint};
use pharos_http_client::cloud::{CloudError, Clouds};
use reqwest::Url;
use serde_json::Value;
use tokio::sync::Semaphore;

use super::super::DiscoveryOptions;
use super::super::api::{ApiClient, ApiError};
use super::super::discoverer::RefreshError;
use super::super::fields::text;
use super::super::inventory::{PAGES_MAX, too_many_pages};
use super::super::xml::items;

/// Maximum number of futures that `all` drives at once, whether they are in flight or waiting for a permit.
const WAITING_MAX: usize = 64;
const ACTION: HeaderName = HeaderName::from_static("x-amz-target");

#[derive(Clone, Copy, Debug)]
pub(super) enum Protocol {
    /// Form-encoded requests and XML responses. Holds the API version.
    Query(&'static str),
    /// JSON requests and responses. Holds the prefix of the action name.
    Json(&'static str),
    /// GET requests to a path, with JSON responses.
    Rest,
}

pub(super) struct Service {
    client: ApiClient,
    signer: Signer,
    clouds: Clouds,
    /// The service's name in endpoint host names.
    name: &'static str,
    protocol: Protocol,
    /// Overrides the default endpoint unless empty.
    endpoint: String,
    /// Limits the number of concurrent requests.
    permits: Semaphore,
}

/// How a list is paginated. `items` is the JSON pointer to the items in a response. `next` holds the request parameter
/// and the response pointer for the next-page token.
pub(super) struct Pages {
    pub(super) items: &'static str,
    pub(super) next: (&'static str, &'static str),
}

impl Service {
    pub(super) fn new(
        targets: &AwsTargets,
        endpoint: &str,
        name: &'static str,
        protocol: Protocol,
        options: &DiscoveryOptions,
    ) -> Result<Self, ClientError> {
        let context = options.context.clone();
        let clouds = options.clouds.clone();
        let http = targets.http.clone();
        Ok(Self {
            client: ApiClient::new(http.clone(), options, targets.refresh_interval.as_std())?,
            signer: Signer::new(targets.identity.clone(), name, http, clouds.clone(), context)?,
            clouds,
            name,
            protocol,
            endpoint: endpoint.to_owned(),
            permits: Semaphore::new(usize::try_from(targets.request_concurrency).unwrap_or(1)),
        })
    }

    pub(super) async fn region(&self) -> Result<String, CloudError> {
        self.signer.chain().region().await
    }

    /// Calls an action (a path, for the REST protocol) with `parameters` and returns the result.
    pub(super) async fn request(&self, action: &str, parameters: &Value) -> Result<Value, RefreshError> {
        let mut url = if self.endpoint.is_empty() {
            self.clouds.url(&endpoint(self.name, &self.region().await?))?
        } else {
            Url::parse(&self.endpoint).map_err(|_| CloudError::Url(self.endpoint.clone()))?
        };

        let mut headers = HeaderMap::new();
        let (method, kind, body) = match self.protocol {
            Protocol::Query(version) => {
                let form = form(&[("Action", action), ("Version", version)], parameters);
                (Method::POST, "application/x-www-form-urlencoded", form)
            }
            Protocol::Json(prefix) => {
                let action = HeaderValue::try_from(format!("{prefix}.{action}")).expect("names of actions are letters");
                headers.insert(ACTION, action);
                (Method::POST, "application/x-amz-json-1.1", parameters.to_string())
            }
            Protocol::Rest => {
                url.set_path(&format!("{}{action}", url.path().trim_end_matches('/')));
                url.set_query(Some(&form(&[], parameters)).filter(|query| !query.is_empty()).map(|query| &**query));
                (Method::GET, "application/json", String::new())
            }
        };
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
        let body = Bytes::from(body);

        let _permit = self.permits.acquire().await;
        self.signer.sign(&method, &url, &mut headers, &body).await?;
        let response = self.client.send(method, &url, &headers, body).await;
        if let Err(ApiError::Rejected { status: StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, .. }) = &response {
            self.signer.chain().forget_keys().await;
        }

        let response = response?;
        if !matches!(self.protocol, Protocol::Query(_)) {
            return Ok(response.json()?);
        }
        let mut pointer = response.xml(&format!("{action}Response"), "")?;
        // Every service except EC2 wraps the result in one more element.
        Ok(pointer.get_mut(format!("{action}Result")).map(Value::take).unwrap_or(pointer))
    }

    /// Returns the items of all pages of a list.
    pub(super) async fn list(
        &self,
        action: &str,
        mut parameters: Value,
        pages: &Pages,
    ) -> Result<Vec<Value>, RefreshError> {
        let mut all = Vec::new();
        for _ in 0..PAGES_MAX {
            let page = self.request(action, &parameters).await?;
            all.extend_from_slice(items(&page, pages.items));
            let next = text(&page, pages.next.1);
            if next.is_empty() {
                return Ok(all);
            }
            parameters[pages.next.0] = next.into();
        }
        Err(too_many_pages(action))
    }

    /// Calls `action` for `ids`, in batches of at most `length`, and returns the items of all responses.
    pub(super) async fn describe(
        &self,
        action: &str,
        ids: &[String],
        length: usize,
        parameters: impl Fn(&[String]) -> Value,
        pointer: &str,
    ) -> Result<Vec<Value>, RefreshError> {
        let requests: Vec<Value> = ids.chunks(length).map(parameters).collect();
        let responses: Vec<Value> =
            all(requests.iter().map(|parameters| self.request(action, parameters)).collect()).await?;
        Ok(responses.iter().flat_map(|response| items(response, pointer)).cloned().collect())
    }
}

/// Runs the futures concurrently and returns their results in order.
pub(super) async fn all<T>(
    running: Vec<impl Future<Output = Result<T, RefreshError>>>,
) -> Result<Vec<T>, RefreshError> {
    futures::stream::iter(running).buffered(WAITING_MAX).try_collect().await
}

/// Form-encodes `first` and `parameters`. The names of nested fields are joined with dots, and list items are numbered
/// from 1: `Filter.1.Name`.
fn form(first: &[(&str, &str)], parameters: &Value) -> String {
    fn add(fields: &mut Vec<(String, String)>, name: &str, value: &Value) {
        let within = |part: &str| if name.is_empty() { part.to_owned() } else { format!("{name}.{part}") };
        match value {
            Value::Object(inner) => inner.iter().for_each(|(key, value)| add(fields, &within(key), value)),
            Value::Array(items) => {
                (1..).zip(items).for_each(|(number, value): (u32, _)| add(fields, &within(&number.to_string()), value));
            }
            value => fields.push((name.to_owned(), text(value, ""))),
        }
    }
    let mut fields = Vec::new();
    add(&mut fields, "", parameters);
    let mut url = Url::parse("http://form").expect("a URL");
    url.query_pairs_mut().extend_pairs(first).extend_pairs(fields);
    url.query().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::form;

    #[test]
    fn lists_in_forms_are_numbered() {
        let wanted = json!({ "Filter": [{ "Name": "a b", "Value": ["c", "d"] }], "Id": [], "MaxResults": 5 });
        let expected = "Action=Do&Filter.1.Name=a+b&Filter.1.Value.1=c&Filter.1.Value.2=d&MaxResults=5";
        assert_eq!(form(&[("Action", "Do")], &wanted), expected);
    }
}
