//! Mechanisms that ask a service for all of its targets now and then, and have them in one group.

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

/// Pages of one list.
pub(super) const PAGES_MAX: u32 = 10_000;

/// Address and labels.
pub(super) type Target = (String, LabelSet);

/// What a configuration says of how its service is asked. [`inventories!`] writes it.
pub(super) trait InventoryConfig: Clone + Send + Sync + 'static {
    const NAME: &'static str;

    fn http(&self) -> HttpClientConfig;
    fn interval(&self) -> Duration;
}

/// What sets one service apart from the others.
pub(super) trait Inventory: InventoryConfig {
    fn targets(&self, api: &Api) -> impl Future<Output = Result<Vec<Target>, RefreshError>> + Send;
}

/// Names mechanisms: their type, configuration and name, and which of its keys tell about HTTP.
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

/// Asks for lists.
pub(super) struct Api {
    pub(super) client: ApiClient,
    pub(super) clouds: Clouds,
    pub(super) context: ClientContext,
}

/// A list, and how to get all of it.
pub(super) struct List<'a> {
    /// The known address, with what is asked for.
    pub(super) url: &'a str,
    pub(super) headers: HeaderMap,
    /// Where the list is in an answer.
    pub(super) items: &'static str,
    /// The parameter that chooses a page, and its value for the page after an answer. `None` at the end.
    pub(super) next: Option<(&'static str, NextPage)>,
}

/// Of an answer, the number of its items and its own number, which begins with 1.
pub(super) type NextPage = fn(&Value, usize, u32) -> Option<String>;

impl Api {
    pub(super) async fn list(&self, list: List<'_>) -> Result<Vec<Value>, RefreshError> {
        let first = self.clouds.url(list.url)?;
        let (mut url, mut all) = (first.clone(), Vec::new());
        for number in 1..=PAGES_MAX {
            let answer = self.client.get(&url, &list.headers).await?;
            let mut page: Value = answer.json()?;
            let items = match page.pointer_mut(list.items).map(Value::take) {
                Some(Value::Array(items)) => items,
                // An empty one may be left out.
                None | Some(Value::Null) => Vec::new(),
                Some(_) => return Err(answer.broken(format!("{} is not a list", list.items)).into()),
            };
            let next = list.next.and_then(|(name, next)| Some((name, next(&page, items.len(), number)?)));
            all.extend(items);
            let Some((name, value)) = next else { return Ok(all) };
            url = first.clone();
            url.query_pairs_mut().append_pair(name, &value);
        }
        Err(endless(list.url))
    }

    /// A secret that stands in the configuration, or in a file that is read each time, so that a new one is used at once.
    pub(super) fn secret(&self, inline: &Secret, file: &str) -> Result<Secret, RefreshError> {
        if file.is_empty() {
            return Ok(inline.clone());
        }
        let failed = |error| RefreshError::Http(format!("unable to read {file}: {error}"));
        let text = read_text(&*self.context.fs, file.as_ref()).map_err(failed)?;
        Ok(Secret::new(text.trim()))
    }
}

/// For a list whose pages do not end.
pub(super) fn endless(at: &str) -> RefreshError {
    ApiError::Broken { at: at.to_owned(), problem: format!("the list has more than {PAGES_MAX} pages") }.into()
}

/// A header that is not printed.
pub(super) fn secret_header(text: &str) -> Result<HeaderValue, RefreshError> {
    Ok(cloud::secret_header(text).map_err(CloudError::from)?)
}

/// For pages of a fixed length: the last one is shorter.
pub(super) fn while_full<const LENGTH: usize>(_: &Value, items: usize, number: u32) -> Option<String> {
    (items >= LENGTH).then(|| (number + 1).to_string())
}

/// Parameters that are set, each with `&` before it.
pub(super) fn form(fields: &[(&str, &str)]) -> String {
    let mut url = reqwest::Url::parse("http://form").expect("a URL");
    url.query_pairs_mut().extend_pairs(fields.iter().filter(|(_, value)| !value.is_empty()));
    url.query().filter(|query| !query.is_empty()).map(|query| format!("&{query}")).unwrap_or_default()
}
