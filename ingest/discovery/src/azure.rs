//! Discovers Azure virtual machines, including those in scale sets.
//!
//! A machine's addresses come from its network interface, which is fetched separately and cached for several refreshes.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt;
use http::{HeaderMap, StatusCode};
use pharos_config::TargetGroup;
use pharos_config::discovery::AzureSdConfig;
use pharos_http_client::cloud::azure::{AzureIdentity, AzureTokens};
use pharos_http_client::cloud::{CloudError, Clouds};
use pharos_model::LabelSet;
use reqwest::Url;
use serde::de::DeserializeOwned;
use tracing::{debug, warn};

use super::DiscoveryOptions;
use super::api::{ApiClient, ApiError};
use super::discoverer::{DiscovererError, Poll, RefreshError};
use super::fields::fields;
use super::inventory::{PAGES_MAX, too_many_pages};
use super::labels::{MetaLabels, address, group};

const COMPUTE: &str = "2024-07-01";
const NETWORK: &str = "2024-05-01";
/// The network interfaces of scale sets are still on an older API version.
const SCALE_SET_NETWORK: &str = "2018-10-01";
/// Maximum number of concurrent requests for network interfaces.
const REQUESTS_AT_ONCE_MAX: usize = 16;
/// Number of refreshes for which an interface is cached. The spread is added as jitter, so that the entries do not all
/// expire at once.
const CACHED_REFRESHES: u64 = 10;
const CACHED_REFRESHES_SPREAD: u64 = 3;

fields! { "camelCase"
    struct Machine {
        id: String,
        name: String,
        location: String,
        /// Only set for machines in a scale set.
        instance_id: String,
        tags: BTreeMap<String, Option<String>>,
        properties: MachineProperties,
    }
    struct MachineProperties {
        hardware_profile: HardwareProfile,
        storage_profile: StorageProfile,
        os_profile: OsProfile,
        network_profile: NetworkProfile,
        instance_view: InstanceView,
    }
    struct InstanceView { statuses: Vec<Status>, }
    struct Status { code: String, }
    struct ScaleSet { id: String, name: String, properties: ScaleSetProperties, }
    struct ScaleSetProperties { orchestration_mode: String, }
    struct HardwareProfile { vm_size: String, }
    struct StorageProfile { os_disk: OsDisk, }
    struct OsDisk { os_type: String, }
    struct OsProfile { computer_name: String, }
    struct NetworkProfile { network_interfaces: Vec<Resource>, }
    struct Resource { id: String, }

    struct Interface { properties: InterfaceProperties, }
    struct InterfaceProperties { primary: Option<bool>, ip_configurations: Vec<IpConfiguration>, }
    struct IpConfiguration { properties: IpProperties, }
    struct IpProperties {
        #[serde(rename = "privateIPAddress")]
        private_ip: String,
        #[serde(rename = "publicIPAddress")]
        public: PublicIp,
    }
    struct PublicIp { properties: PublicIpProperties, }
    struct PublicIpProperties { ip_address: String, }
}

#[derive(serde::Deserialize)]
#[serde(rename_all = "camelCase")]
struct Page<T> {
    value: Vec<T>,
    next_link: Option<String>,
}

/// The endpoints of an Azure cloud: its management API, the resource that tokens are requested for, and the authority
/// that issues them.
struct Cloud {
    management: &'static str,
    resource: &'static str,
    authority: &'static str,
}

impl Cloud {
    fn named(name: &str) -> Option<Self> {
        let (management, resource, authority) = match name.to_ascii_uppercase().as_str() {
            "AZURECLOUD" | "AZUREPUBLICCLOUD" | "AZUREGERMANCLOUD" => {
                ("https://management.azure.com", "https://management.azure.com", "https://login.microsoftonline.com")
            }
            "AZURECHINACLOUD" => (
                "https://management.chinacloudapi.cn",
                "https://management.core.chinacloudapi.cn",
                "https://login.chinacloudapi.cn",
            ),
            "AZUREUSGOVERNMENT" | "AZUREUSGOVERNMENTCLOUD" => (
                "https://management.usgovcloudapi.net",
                "https://management.core.usgovcloudapi.net",
                "https://login.microsoftonline.us",
            ),
            _ => return None,
        };
        Some(Self { management, resource, authority })
    }
}

pub(super) struct AzureDiscovery {
    config: AzureSdConfig,
    cloud: Cloud,
    clouds: Clouds,
    client: ApiClient,
    tokens: AzureTokens,
    /// Cached network interfaces by ID, each with the number of the refresh at which it expires.
    interfaces: BTreeMap<String, (Interface, u64)>,
    /// The last known power states of the machines outside uniform scale sets, by their ID in lower case.
    power_states: BTreeMap<String, String>,
    refreshes: u64,
}

/// A machine, and the scale set that it belongs to.
struct Member {
    machine: Machine,
    scale_set: String,
}

impl Poll for AzureDiscovery {
    type Config = AzureSdConfig;
    const NAME: &'static str = "azure";

    fn new(config: AzureSdConfig, options: &DiscoveryOptions) -> Result<Self, DiscovererError> {
        let AzureSdConfig { tenant_id, client_id, client_secret, .. } = config.clone();
        let identity = match config.authentication_method.as_str() {
            "ManagedIdentity" => AzureIdentity::Managed { client: client_id },
            "WorkloadIdentity" => {
                AzureIdentity::Workload { tenant: String::new(), client: String::new(), token_file: String::new() }
            }
            "SDK" => AzureIdentity::Environment { tenant: tenant_id },
            _ => AzureIdentity::Secret { tenant: tenant_id, client: client_id, secret: client_secret },
        };
        let unknown = || DiscovererError::Server(config.environment.clone(), "unknown Azure environment");
        let cloud = Cloud::named(&config.environment).ok_or_else(unknown)?;
        let clouds = options.clouds.clone();
        let context = options.context.clone();
        let tokens = AzureTokens::new(identity, cloud.authority, cloud.resource, clouds.clone(), context)?;
        let client = ApiClient::new(config.http.clone(), options, config.refresh_interval.as_std())?;
        Ok(Self {
            config,
            cloud,
            clouds,
            client,
            tokens,
            interfaces: BTreeMap::new(),
            power_states: BTreeMap::new(),
            refreshes: 0,
        })
    }

    async fn refresh(&mut self) -> Result<Vec<TargetGroup>, RefreshError> {
        self.refreshes += 1;
        let machines = self.machines().await?;
        self.load_interfaces(&machines).await?;
        self.load_power_states().await;
        let targets = machines.iter().map(|member| self.target(member)).collect::<Result<Vec<_>, _>>()?;
        Ok(vec![group("", targets.into_iter().flatten().collect())])
    }

    fn interval(&self) -> Duration {
        self.config.refresh_interval.as_std()
    }
}

impl AzureDiscovery {
    async fn machines(&self) -> Result<Vec<Member>, RefreshError> {
        let of_group = match &*self.config.resource_group {
            "" => String::new(),
            name => format!("/resourceGroups/{name}"),
        };
        let compute = format!("/subscriptions/{}{of_group}/providers/Microsoft.Compute", self.config.subscription_id);
        let machines: Vec<Machine> = self.list(&format!("{compute}/virtualMachines"), &[]).await?;
        let mut all: Vec<_> =
            machines.into_iter().map(|machine| Member { machine, scale_set: String::new() }).collect();
        for set in self.list::<ScaleSet>(&format!("{compute}/virtualMachineScaleSets"), &[]).await? {
            // A flexible set refuses to expand its machines, which are also listed on their own.
            let is_flexible = set.properties.orchestration_mode == "Flexible";
            let query: &[_] = if is_flexible { &[] } else { &[("$expand", "instanceView")] };
            let machines = self.list(&format!("{}/virtualMachines", set.id), query).await?.into_iter();
            all.extend(machines.map(|machine| Member { machine, scale_set: set.name.clone() }));
        }
        Ok(all)
    }

    /// Keeps the last known states after a failure, so that throttling does not change the labels of all targets.
    async fn load_power_states(&mut self) {
        let path =
            format!("/subscriptions/{}/providers/Microsoft.Compute/virtualMachines", self.config.subscription_id);
        match self.list::<Machine>(&path, &[("statusOnly", "true")]).await {
            Ok(machines) => {
                let state = |machine: &Machine| Some((machine.id.to_lowercase(), power_state(machine)?.to_owned()));
                self.power_states = machines.iter().filter_map(state).collect();
            }
            Err(error) => warn!(%error, "cannot list the power states of virtual machines"),
        }
    }

    /// Returns the items of all pages of a list.
    async fn list<T: DeserializeOwned>(&self, path: &str, query: &[(&str, &str)]) -> Result<Vec<T>, RefreshError> {
        let mut url = self.url(path, COMPUTE)?;
        url.query_pairs_mut().extend_pairs(query);
        let mut all = Vec::new();
        for _ in 0..PAGES_MAX {
            let page: Page<T> = self.get(&url).await?;
            all.extend(page.value);
            let Some(next) = page.next_link.filter(|next| !next.is_empty()) else { return Ok(all) };
            // The token must not be sent to any other host.
            if !next.starts_with(&format!("{}/", self.cloud.management)) {
                return Err(CloudError::Url(next).into());
            }
            url = self.clouds.url(&next)?;
        }
        Err(too_many_pages(path))
    }

    fn url(&self, path: &str, version: &str) -> Result<Url, CloudError> {
        let mut url = self.clouds.url(&format!("{}{path}", self.cloud.management))?;
        url.query_pairs_mut().append_pair("api-version", version);
        Ok(url)
    }

    async fn get<T: DeserializeOwned>(&self, url: &Url) -> Result<T, RefreshError> {
        let mut headers = HeaderMap::new();
        self.tokens.authorize(&mut headers).await?;
        let response = self.client.get_json(url, &headers).await;
        if let Err(ApiError::Rejected { status: StatusCode::UNAUTHORIZED, .. }) = &response {
            self.tokens.forget().await;
        }
        Ok(response?)
    }

    /// Fetches the network interfaces of `machines` that are not cached or have expired.
    async fn load_interfaces(&mut self, machines: &[Member]) -> Result<(), RefreshError> {
        let now = self.refreshes;
        self.interfaces.retain(|_, (_, until)| now < *until);
        let missing = machines.iter().flat_map(|member| {
            let interfaces = member.machine.properties.network_profile.network_interfaces.iter();
            interfaces.filter(|interface| !self.interfaces.contains_key(&interface.id)).map(move |of| (member, &of.id))
        });
        let requests: Vec<_> = missing.map(|(member, id)| self.interface(member, id)).collect();
        let found: Vec<_> = futures::stream::iter(requests).buffer_unordered(REQUESTS_AT_ONCE_MAX).collect().await;
        for (number, found) in (0..).zip(found) {
            if let Some((id, interface)) = found? {
                self.interfaces.insert(id, (interface, now + CACHED_REFRESHES + number % CACHED_REFRESHES_SPREAD));
            }
        }
        Ok(())
    }

    /// Fetches a network interface. Returns `None` if it no longer exists.
    async fn interface(&self, member: &Member, id: &str) -> Result<Option<(String, Interface)>, RefreshError> {
        let (path, version) = match &*member.scale_set {
            "" => (id.to_owned(), NETWORK),
            set => {
                // In a scale set, the request path includes the machine, but the interface ID does not.
                let resource_group = resource_group(id);
                let name = id.rsplit('/').next().unwrap_or_default();
                let subscription = &self.config.subscription_id;
                let instance = &member.machine.instance_id;
                let path = format!(
                    "/subscriptions/{subscription}/resourceGroups/{resource_group}/providers/microsoft.Compute\
                     /virtualMachineScaleSets/{set}/virtualMachines/{instance}/networkInterfaces/{name}"
                );
                (path, SCALE_SET_NETWORK)
            }
        };

        let mut url = self.url(&path, version)?;
        url.query_pairs_mut().append_pair("$expand", "ipConfigurations/publicIPAddress");
        match self.get(&url).await {
            Ok(interface) => Ok(Some((id.to_owned(), interface))),
            Err(RefreshError::Api(ApiError::Rejected { status: StatusCode::NOT_FOUND, .. })) => {
                warn!(id, "network interface does not exist");
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the target for a machine, or `None` if it is not running or has no primary interface.
    fn target(&self, Member { machine, scale_set }: &Member) -> Result<Option<(String, LabelSet)>, RefreshError> {
        for resource in &machine.properties.network_profile.network_interfaces {
            let Some((interface, _)) = self.interfaces.get(&resource.id) else { return Ok(None) };
            let Some(is_primary) = interface.properties.primary else {
                debug!(machine = machine.name, "skipping deallocated virtual machine");
                return Ok(None);
            };

            let Some(ip) = interface.properties.ip_configurations.first().filter(|_| is_primary) else { continue };
            let private = &ip.properties.private_ip;
            let public = &ip.properties.public.properties.ip_address;
            if private.is_empty() {
                return Err(RefreshError::Http(format!("unable to find a private IP for VM {}", machine.name)));
            }

            let mut labels = MetaLabels::new("__meta_azure_");
            let tags = machine.tags.iter().filter_map(|(name, value)| Some((name, value.as_ref()?)));
            labels.pairs("machine_tag_", tags);
            labels.set("subscription_id", &self.config.subscription_id);
            labels.set("tenant_id", &self.config.tenant_id);
            labels.set("machine_id", &machine.id);
            labels.set("machine_name", &machine.name);
            labels.set("machine_computer_name", &machine.properties.os_profile.computer_name);
            labels.set("machine_os_type", &machine.properties.storage_profile.os_disk.os_type);
            labels.set("machine_location", &machine.location);
            labels.set("machine_resource_group", resource_group(&machine.id));
            labels.set("machine_size", &machine.properties.hardware_profile.vm_size);
            let listed = || self.power_states.get(&machine.id.to_lowercase()).map(String::as_str);
            labels.set("machine_state", power_state(machine).or_else(listed).unwrap_or_default());
            labels.set("machine_scale_set", scale_set);
            labels.set("machine_private_ip", private);
            labels.set("machine_public_ip", public);
            return Ok(Some((address(private, self.config.port), labels.build())));
        }

        Ok(None)
    }
}

fn power_state(machine: &Machine) -> Option<&str> {
    machine.properties.instance_view.statuses.iter().find_map(|status| status.code.strip_prefix("PowerState/"))
}

/// Extracts the resource group from a resource ID: `/subscriptions/S/resourceGroups/G/…`.
fn resource_group(id: &str) -> &str {
    let mut parts = id.split('/');
    parts.find(|part| part.eq_ignore_ascii_case("resourceGroups")).and_then(|_| parts.next()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use pharos_config::load::parse;
    use pharos_test_server::TestServer;

    use super::super::tests::mock_service::{Service, recorded_responses};
    use super::super::tests::options;
    use super::super::tests::promtool::assert_recorded_labels;
    use super::*;

    const RESPONSES: &str = include_str!("../testdata/azure/answers.json");
    const ACCOUNT: &str = "subscription_id: s1, tenant_id: t, client_id: c, client_secret: s";

    /// `tests/compat/clouds.py` checks the expected labels against promtool.
    #[tokio::test]
    async fn labels_are_those_of_prometheus() {
        let server = TestServer::start(recorded_responses(RESPONSES)).await;
        let mut options = options().0;
        options.clouds = Clouds::at(server.url("/"), |_| None);
        assert_recorded_labels(options, "azure/machines", &format!("azure_sd_configs: [{{{ACCOUNT}}}]")).await;
    }

    #[tokio::test]
    async fn interfaces_are_cached_for_several_refreshes() {
        let server = TestServer::start(recorded_responses(RESPONSES)).await;
        let mut options = options().0;
        options.clouds = Clouds::at(server.url("/"), |_| None);
        let config = parse(&format!("{{{ACCOUNT}}}")).unwrap().unwrap();
        let mut discovery = AzureDiscovery::new(config, &options).unwrap();
        let interface = |request: &http::request::Parts| request.uri.path().ends_with("networkInterfaces/first");
        for (refreshes, requested) in [(1, 1), (9, 1), (4, 2)] {
            for _ in 0..refreshes {
                assert_eq!(discovery.refresh().await.unwrap()[0].targets.len(), 2);
            }
            assert_eq!(server.requests().iter().filter(|request| interface(request)).count(), requested);
        }
    }

    #[test]
    fn environments_are_known_in_any_case() {
        assert_eq!(Cloud::named("azurechinacloud").unwrap().management, "https://management.chinacloudapi.cn");
        assert!(Cloud::named("AzureStack").is_none());
    }

    #[tokio::test]
    async fn failures_keep_the_targets() {
        Service::start("azure").await.assert_lasting(&format!("azure_sd_configs: [{{{ACCOUNT}}}]")).await;
    }
}
