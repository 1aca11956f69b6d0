//! Discovers OVHcloud dedicated servers or VPSs. The details and the addresses of each machine are fetched separately.

use std::net::IpAddr;

use futures::{StreamExt, TryStreamExt};
use http::{HeaderMap, StatusCode};
use pharos_config::discovery::OvhCloudSdConfig;
use pharos_http_client::cloud::{CloudError, ovh};
use reqwest::Url;
use serde_json::Value;

use super::super::api::ApiError;
use super::super::discoverer::RefreshError;
use super::super::fields::{fill, text, texts};
use super::super::inventory::{Api, Inventory, Target};
use super::super::labels::MetaLabels;

/// Maximum number of machines that are fetched concurrently.
const REQUESTS_AT_ONCE_MAX: usize = 4;
const ENDPOINTS: &[(&str, &str)] = &[
    ("ovh-eu", "https://eu.api.ovh.com/1.0"),
    ("ovh-ca", "https://ca.api.ovh.com/1.0"),
    ("ovh-us", "https://api.us.ovhcloud.com/1.0"),
    ("kimsufi-eu", "https://eu.api.kimsufi.com/1.0"),
    ("kimsufi-ca", "https://ca.api.kimsufi.com/1.0"),
    ("soyoustart-eu", "https://eu.api.soyoustart.com/1.0"),
    ("soyoustart-ca", "https://ca.api.soyoustart.com/1.0"),
];
const SERVER: &[(&str, &str)] = &[
    ("state", "/state"),
    ("commercial_range", "/commercialRange"),
    ("link_speed", "/linkSpeed"),
    ("rack", "/rack"),
    ("no_intervention", "/noIntervention"),
    ("os", "/os"),
    ("support_level", "/supportLevel"),
    ("server_id", "/serverId"),
    ("reverse", "/reverse"),
    ("datacenter", "/datacenter"),
    ("name", "/name"),
];
const VPS: &[(&str, &str)] = &[
    ("offer", "/model/offer"),
    ("model_vcore", "/model/vcore"),
    ("maximum_additional_ip", "/model/maximumAdditionnalIp"),
    ("version", "/model/version"),
    ("model_name", "/model/name"),
    ("disk", "/model/disk"),
    ("memory", "/model/memory"),
    ("zone", "/zone"),
    ("display_name", "/displayName"),
    ("cluster", "/cluster"),
    ("state", "/state"),
    ("name", "/name"),
    ("netboot_mode", "/netbootMode"),
    ("memory_limit", "/memoryLimit"),
    ("offer_type", "/offerType"),
    ("vcore", "/vcore"),
];

impl Inventory for OvhCloudSdConfig {
    async fn targets(&self, api: &Api) -> Result<Vec<Target>, RefreshError> {
        let known = ENDPOINTS.iter().find(|(name, _)| *name == self.endpoint).map(|(_, url)| *url);
        let own = self.endpoint.contains('/').then_some(&*self.endpoint);
        let endpoint = known.or(own).ok_or_else(|| CloudError::Url(self.endpoint.clone()))?;
        let endpoint = api.clouds.url(endpoint)?;
        let mut account = Account { config: self, api, endpoint, ahead_ms: 0 };
        // Signatures are valid only briefly, as measured by the server's clock.
        let time: i64 = api.client.get_json(&account.url(&["auth", "time"])?, &HeaderMap::new()).await?;
        account.ahead_ms = time.saturating_mul(1000).saturating_sub(api.context.clock.now_ms());
        let kind: &[&str] = if self.service == "vps" { &["vps"] } else { &["dedicated", "server"] };
        let names = texts(&account.get(kind).await?, "");
        let found = names.iter().map(|name| account.machine(kind, name)).collect::<Vec<_>>();
        let found = futures::stream::iter(found).buffered(REQUESTS_AT_ONCE_MAX);
        found.try_filter_map(|found| async { Ok(found) }).try_collect().await
    }
}

struct Account<'a> {
    config: &'a OvhCloudSdConfig,
    api: &'a Api,
    endpoint: Url,
    /// How far the server's clock is ahead of the local clock, in milliseconds.
    ahead_ms: i64,
}

impl Account<'_> {
    fn url(&self, path: &[&str]) -> Result<Url, CloudError> {
        let mut url = self.endpoint.clone();
        url.path_segments_mut().map_err(|()| CloudError::Url(self.endpoint.to_string()))?.pop_if_empty().extend(path);
        Ok(url)
    }

    async fn get(&self, path: &[&str]) -> Result<Value, RefreshError> {
        let url = self.url(path)?;
        let OvhCloudSdConfig { application_key, application_secret, consumer_key, .. } = self.config;
        let keys = ovh::Keys { application: application_key, secret: application_secret, consumer: consumer_key };
        let mut headers = HeaderMap::new();
        ovh::sign_get(&url, &mut headers, keys, self.api.context.clock.now_ms() + self.ahead_ms)?;
        Ok(self.api.client.get_json(&url, &headers).await?)
    }

    /// Fetches the target for a machine. Returns `None` if it has no address or has been deleted since it was listed.
    async fn machine(&self, kind: &[&str], name: &str) -> Result<Option<Target>, RefreshError> {
        let path = [kind, &[name]].concat();
        let ips = [&*path, &["ips"]].concat();
        let found = futures::try_join!(self.get(&path), self.get(&ips));
        match found {
            Ok((machine, ips)) => Ok(target(&machine, &ips, kind == ["vps"])),
            Err(RefreshError::Api(ApiError::Rejected { status: StatusCode::NOT_FOUND, .. })) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

fn target(machine: &Value, ips: &Value, is_virtual: bool) -> Option<Target> {
    // Skip entries that are whole networks rather than single addresses.
    let ips = texts(ips, "").into_iter().filter_map(|ip| ip.trim_end_matches("/32").parse::<IpAddr>().ok());
    let ips: Vec<IpAddr> = ips.filter(|ip| !ip.is_unspecified()).collect();
    let [ipv4, ipv6] = [IpAddr::is_ipv4, IpAddr::is_ipv6].map(|is| ips.iter().rfind(|ip| is(ip)));

    let mut labels = if is_virtual {
        let mut labels = MetaLabels::new("__meta_ovhcloud_vps_");
        fill(&mut labels, machine, VPS);
        labels.set("datacenter", format!("[{}]", texts(machine, "/model/datacenter").join(" ")));
        labels
    } else {
        let mut labels = MetaLabels::new("__meta_ovhcloud_dedicated_server_");
        fill(&mut labels, machine, SERVER);
        labels
    };
    labels.set_plain("instance", text(machine, "/name"));
    labels.set_if("ipv4", ipv4);
    labels.set_if("ipv6", ipv6);

    Some((ipv4.or(ipv6)?.to_string(), labels.build()))
}
