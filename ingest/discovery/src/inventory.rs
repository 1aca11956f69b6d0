//! Shared code for mechanisms that periodically fetch a service's full list of targets and report it as one group.

use std::time::Duration;

use http::{HeaderMap, HeaderValue};
use pharos_config::{HttpClientConfig, Secret, TargetGroup};
use pharos_fs::read_text;
use pharos_http_client::ClientContext;
use pharos_http_client::cloud::{self, CloudError, Clouds};
use pharos_model::LabelSet;
use serde_json::Value;

use super::DiscoveryOptions;
use super::api::{ApiClient, ApiError};
use super::discoverer::{DiscovererError, Poll, RefreshError};
use super::labels::group;

/// Maximum number of pages in one list.
pub(super) const PAGES_MAX: u32 = 10_000;

/// A target's address and labels.
pub(super) type Target = (String, LabelSet);

/// The settings that every inventory configuration provides. Implemented by [`inventories!`].
pub(super) trait InventoryConfig: Clone + Send + Sync + 'static {
    const NAME: &'static str;

    fn http(&self) -> HttpClientConfig;
    fn interval(&self) -> Duration;
}

/// The service-specific part of a mechanism: fetching its targets.
pub(super) trait Inventory: InventoryConfig {
    fn targets(&self, api: &Api) -> impl Future<Output = Result<Vec<Target>, RefreshError>> + Send;
}

/// Declares mechanisms. Each entry gives the discovery type, the configuration type, the name, and optionally which
/// configuration key holds the HTTP client settings.
macro_rules! inventories {
    ($( $discovery:ident: $config:ident, $name:literal $(, $key:ident)?; )*) => {
        $(
            pub(crate) type $discovery = $crate::inventory::InventoryDiscovery<$config>;

            impl $crate::inventory::InventoryConfig for $config {
                const NAME: &'static str = $name;

                fn http(&self) -> pharos_config::HttpClientConfig {
                    $crate::inventory::inventories!(@http self $($key)?)
                }

                fn interval(&self) -> std::time::Duration {
                    self.refresh_interval.as_std()
                }
            }
        )*
    };
    (@http $this:ident) => { $this.http.clone() };
    (@http $this:ident tls_config) => {
        pharos_config::HttpClientConfig { tls_config: $this.tls_config.clone(), ..Default::default() }
    };
    (@http $this:ident none) => { pharos_config::HttpClientConfig::default() };
}

pub(super) use inventories;

pub(super) struct InventoryDiscovery<C> {
    config: C,
    api: Api,
}

impl<C: Inventory> Poll for InventoryDiscovery<C> {
    type Config = C;
    const NAME: &'static str = C::NAME;

    fn new(config: C, options: &DiscoveryOptions) -> Result<Self, DiscovererError> {
        let client = ApiClient::new(config.http(), options, config.interval())?;
        Ok(Self { config, api: Api { client, clouds: options.clouds.clone(), context: options.context.clone() } })
    }

    async fn refresh(&mut self) -> Result<Vec<TargetGroup>, RefreshError> {
        Ok(vec![group(C::NAME, self.config.targets(&self.api).await?)])
    }

    fn interval(&self) -> Duration {
        self.config.interval()
    }
}

/// A client for list APIs.
pub(super) struct Api {
    pub(super) client: ApiClient,
    pub(super) clouds: Clouds,
    pub(super) context: ClientContext,
}

/// A list request and its pagination scheme.
pub(super) struct List<'a> {
    /// The service's default URL for the list, including the query parameters.
    pub(super) url: &'a str,
    pub(super) headers: HeaderMap,
    /// JSON pointer to the items in a response.
    pub(super) items: &'static str,
    /// The query parameter that selects a page, and the function that computes its next value. `None` if the list is
    /// not paginated.
    pub(super) next: Option<(&'static str, NextPage)>,
}

/// Computes the parameter value for the next page from a response, its item count and its page number (starting at 1).
/// Returns `None` after the last page.
pub(super) type NextPage = fn(&Value, usize, u32) -> Option<String>;

impl Api {
    pub(super) async fn list(&self, list: List<'_>) -> Result<Vec<Value>, RefreshError> {
        let first = self.clouds.url(list.url)?;
        let mut url = first.clone();
        let mut all = Vec::new();
        for number in 1..=PAGES_MAX {
            let response = self.client.get(&url, &list.headers).await?;
            let mut page: Value = response.json()?;
            let items = match page.pointer_mut(list.items).map(Value::take) {
                Some(Value::Array(items)) => items,
                // An empty list may be omitted.
                None | Some(Value::Null) => Vec::new(),
                Some(_) => return Err(response.broken(format!("{} is not a list", list.items)).into()),
            };

            let next = list.next.and_then(|(name, next)| Some((name, next(&page, items.len(), number)?)));
            all.extend(items);
            let Some((name, value)) = next else { return Ok(all) };
            url = first.clone();
            url.query_pairs_mut().append_pair(name, &value);
        }

        Err(too_many_pages(list.url))
    }

    /// Returns the secret from `file` if that is set, or else `inline`. The file is read on every call, so that a
    /// rotated secret takes effect immediately.
    pub(super) fn secret(&self, inline: &Secret, file: &str) -> Result<Secret, RefreshError> {
        if file.is_empty() {
            return Ok(inline.clone());
        }
        let failed = |error| RefreshError::Http(format!("unable to read {file}: {error}"));
        let text = read_text(&*self.context.fs, file.as_ref()).map_err(failed)?;
        Ok(Secret::new(text.trim()))
    }
}

/// Returns the error for a list that has more than `PAGES_MAX` pages.
pub(super) fn too_many_pages(at: &str) -> RefreshError {
    ApiError::Broken { at: at.to_owned(), problem: format!("the list has more than {PAGES_MAX} pages") }.into()
}

/// Builds a header value that is marked as sensitive, so that it is not printed.
pub(super) fn secret_header(text: &str) -> Result<HeaderValue, RefreshError> {
    Ok(cloud::secret_header(text).map_err(CloudError::from)?)
}

/// Paginates lists with a fixed page size, where a shorter page is the last one.
pub(super) fn while_full<const LENGTH: usize>(_: &Value, items: usize, number: u32) -> Option<String> {
    (items >= LENGTH).then(|| (number + 1).to_string())
}

/// Encodes the non-empty parameters as a query string, each preceded by `&`.
pub(super) fn form(fields: &[(&str, &str)]) -> String {
    let mut url = reqwest::Url::parse("http://form").expect("a URL");
    url.query_pairs_mut().extend_pairs(fields.iter().filter(|(_, value)| !value.is_empty()));
    url.query().filter(|query| !query.is_empty()).map(|query| format!("&{query}")).unwrap_or_default()
}
