//! Discovers Oracle Cloud Infrastructure instances. Instances and their interface attachments are listed per
//! compartment, and the addresses of each interface are fetched separately.

use futures::{StreamExt, TryStreamExt};
use http::{HeaderMap, StatusCode};
use pharos_config::Secret;
use pharos_config::discovery::OciSdConfig;
use pharos_http_client::cloud::{CloudError, oracle};
use serde_json::Value;

use super::super::api::ApiError;
use super::super::discoverer::RefreshError;
use super::super::fields::{fill, items, text, texts};
use super::super::inventory::{Api, Inventory, PAGES_MAX, Target, form, too_many_pages};
use super::super::labels::{MetaLabels, address, sanitized};

/// Maximum number of concurrent requests for network interfaces.
const REQUESTS_AT_ONCE_MAX: usize = 4;
const INSTANCE: &[(&str, &str)] = &[
    ("instance_id", "/id"),
    ("instance_name", "/displayName"),
    ("instance_state", "/lifecycleState"),
    ("instance_shape", "/shape"),
    ("availability_domain", "/availabilityDomain"),
    ("fault_domain", "/faultDomain"),
    ("region", "/region"),
    ("compartment_id", "/compartmentId"),
    ("image_id", "/imageId"),
];
const INTERFACE: &[(&str, &str)] = &[
    ("vnic_id", "/id"),
    ("private_ip", "/privateIp"),
    ("public_ip", "/publicIp"),
    ("hostname_label", "/hostnameLabel"),
];

impl Inventory for OciSdConfig {
    async fn targets(&self, api: &Api) -> Result<Vec<Target>, RefreshError> {
        let failed = |problem: &str| CloudError::Credentials(format!("oci_sd: {problem} not supported"));
        if self.auth != "api_key" {
            return Err(failed("instance_principal is").into());
        }
        if !self.key_passphrase.is_empty() || !self.key_passphrase_file.is_empty() {
            return Err(failed("keys with a passphrase are").into());
        }
        let user = User { config: self, api, key: api.secret(&Secret::default(), &self.key_file)? };
        let mut targets = Vec::new();
        for compartment in user.compartments().await? {
            targets.extend(user.instances(&compartment).await?);
        }
        Ok(targets)
    }
}

/// An API client that signs requests with the configured user's key.
struct User<'a> {
    config: &'a OciSdConfig,
    api: &'a Api,
    key: Secret,
}

impl User<'_> {
    /// Returns the configured compartments, or else the root compartment and all active ones below it that the user can
    /// access.
    async fn compartments(&self) -> Result<Vec<String>, RefreshError> {
        if !self.config.compartments.is_empty() {
            return Ok(self.config.compartments.clone());
        }
        let root = &self.config.tenancy;
        let wanted = [("compartmentId", &**root), ("compartmentIdInSubtree", "true"), ("accessLevel", "ACCESSIBLE")];
        let found = self.list("identity", "compartments", &wanted).await?;
        let active = found.iter().filter(|compartment| text(compartment, "/lifecycleState") == "ACTIVE");
        Ok([root.clone()].into_iter().chain(active.map(|compartment| text(compartment, "/id"))).collect())
    }

    async fn instances(&self, compartment: &str) -> Result<Vec<Target>, RefreshError> {
        let wanted = [("compartmentId", compartment)];
        let instances = self.list("iaas", "instances", &wanted).await?;
        if instances.is_empty() {
            return Ok(Vec::new());
        }
        let attached = self.list("iaas", "vnicAttachments", &wanted).await?;
        let found = instances.iter().map(|instance| self.target(instance, &attached)).collect::<Vec<_>>();
        let found = futures::stream::iter(found).buffered(REQUESTS_AT_ONCE_MAX);
        found.try_filter_map(|found| async { Ok(found) }).try_collect().await
    }

    /// Returns the target for an instance, or `None` if it has no address.
    async fn target(&self, instance: &Value, attached: &[Value]) -> Result<Option<Target>, RefreshError> {
        let id = text(instance, "/id");
        let own =
            attached.iter().filter(|of| text(of, "/instanceId") == id && text(of, "/lifecycleState") == "ATTACHED");
        for attachment in own {
            let url = self.url("iaas", &format!("vnics/{}", text(attachment, "/vnicId")))?;
            match self.get(&url).await {
                Ok((interface, _)) if text(&interface, "/isPrimary") == "true" => {
                    return Ok(target(self.config, instance, &interface));
                }
                // The interface is not the primary one, or has been detached since it was listed.
                Ok(_) | Err(RefreshError::Api(ApiError::Rejected { status: StatusCode::NOT_FOUND, .. })) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    fn url(&self, service: &str, path: &str) -> Result<reqwest::Url, RefreshError> {
        let domain = if service == "identity" { "oci.oraclecloud.com" } else { "oraclecloud.com" };
        let host = format!("{service}.{}.{domain}", self.config.region);
        Ok(self.api.clouds.url(&format!("https://{host}/20160918/{path}"))?)
    }

    async fn list(&self, service: &str, path: &str, wanted: &[(&str, &str)]) -> Result<Vec<Value>, RefreshError> {
        let first = self.url(service, &format!("{path}?limit=100{}", form(wanted)))?;
        let mut url = first.clone();
        let mut all = Vec::new();
        for _ in 0..PAGES_MAX {
            let (page, next) = self.get(&url).await?;
            all.extend_from_slice(items(&page, ""));
            let Some(next) = next else { return Ok(all) };
            url = first.clone();
            url.query_pairs_mut().append_pair("page", &next);
        }
        Err(too_many_pages(path))
    }

    /// Sends a signed GET request and returns the response and the token of the next page.
    async fn get(&self, url: &reqwest::Url) -> Result<(Value, Option<String>), RefreshError> {
        let OciSdConfig { tenancy, user, fingerprint, .. } = self.config;
        let key_id = format!("{tenancy}/{user}/{fingerprint}");
        let now = self.api.context.clock.now_ms();
        let mut headers = HeaderMap::new();
        oracle::sign_get(url, &mut headers, &key_id, &self.key, now)?;
        let response = self.api.client.get(url, &headers).await?;
        let next = response.headers.get("opc-next-page").and_then(|value| value.to_str().ok());
        Ok((response.json()?, next.filter(|next| !next.is_empty()).map(str::to_owned)))
    }
}

fn target(config: &OciSdConfig, instance: &Value, interface: &Value) -> Option<Target> {
    let mut labels = MetaLabels::new("__meta_oci_");
    let pairs = |of: &Value, pointer: &str| of.pointer(pointer).and_then(Value::as_object).cloned().unwrap_or_default();
    for (key, value) in pairs(instance, "/freeformTags") {
        labels.set(&format!("tag_{}", sanitized(&key)), text(&value, ""));
    }
    for (namespace, tags) in pairs(instance, "/definedTags") {
        for (key, value) in pairs(&tags, "") {
            let name = format!("defined_tag_{}_{}", sanitized(&namespace), sanitized(&key));
            labels.set(&name, text(&value, ""));
        }
    }

    fill(&mut labels, instance, INSTANCE);
    fill(&mut labels, interface, INTERFACE);
    labels.set("tenancy_id", &config.tenancy);
    let mut ipv6 = texts(interface, "/ipv6Addresses");
    ipv6.sort_unstable();
    labels.list("ipv6_addresses", ",", &ipv6);

    let hosts = ["/privateIp", "/publicIp"].map(|pointer| text(interface, pointer));
    let host = hosts.iter().chain(&ipv6).find(|host| !host.is_empty())?;
    Some((address(host, config.port), labels.build()))
}
