//! Discovers OpenStack instances, hypervisors, or load balancers that expose metrics.

use std::collections::{BTreeMap, BTreeSet};

use http::{HeaderMap, HeaderName};
use pharos_config::Secret;
use pharos_config::discovery::{OpenStackRole, OpenStackSdConfig};
use reqwest::Url;
use serde_json::{Value, json};

use super::super::discoverer::RefreshError;
use super::super::fields::{fill, items, pairs, text, texts};
use super::super::inventory::{Api, Inventory, List, Target};
use super::super::labels::{MetaLabels, address};

const PREFIX: &str = "__meta_openstack_";
const TOKEN: HeaderName = HeaderName::from_static("x-auth-token");
const NEW_TOKEN: HeaderName = HeaderName::from_static("x-subject-token");
const INSTANCE: &[(&str, &str)] = &[
    ("instance_id", "/id"),
    ("instance_name", "/name"),
    ("instance_status", "/status"),
    ("instance_image", "/image/id"),
    ("project_id", "/tenant_id"),
    ("user_id", "/user_id"),
];
const HYPERVISOR: &[(&str, &str)] = &[
    ("hypervisor_id", "/id"),
    ("hypervisor_hostname", "/hypervisor_hostname"),
    ("hypervisor_host_ip", "/host_ip"),
    ("hypervisor_status", "/status"),
    ("hypervisor_state", "/state"),
    ("hypervisor_type", "/hypervisor_type"),
];
const LOAD_BALANCER: &[(&str, &str)] = &[
    ("loadbalancer_id", "/id"),
    ("loadbalancer_name", "/name"),
    ("loadbalancer_operating_status", "/operating_status"),
    ("loadbalancer_provisioning_status", "/provisioning_status"),
    ("loadbalancer_availability_zone", "/availability_zone"),
    ("loadbalancer_vip", "/vip_address"),
    ("loadbalancer_provider", "/provider"),
    ("project_id", "/project_id"),
];

impl Inventory for OpenStackSdConfig {
    async fn targets(&self, api: &Api) -> Result<Vec<Target>, RefreshError> {
        let cloud = Session::log_in(self, api).await?;
        match self.role {
            Some(OpenStackRole::Hypervisor) => cloud.hypervisors().await,
            Some(OpenStackRole::LoadBalancer) => cloud.load_balancers().await,
            Some(OpenStackRole::Instance) | None => cloud.instances().await,
        }
    }
}

/// Returns the configuration with the credentials to use. If it has no identity endpoint, they come from the
/// environment variables that the `openstack` CLI reads.
fn identity(config: &OpenStackSdConfig, api: &Api) -> OpenStackSdConfig {
    if !config.identity_endpoint.is_empty() {
        return config.clone();
    }

    let variable = |names: &[&str]| {
        let values = names.iter().map(|name| api.clouds.variable(name));
        values.into_iter().find(|value| !value.is_empty()).unwrap_or_default().to_owned()
    };
    OpenStackSdConfig {
        identity_endpoint: variable(&["OS_AUTH_URL"]),
        username: variable(&["OS_USERNAME"]),
        userid: variable(&["OS_USERID"]),
        password: Secret::new(variable(&["OS_PASSWORD"])),
        project_name: variable(&["OS_PROJECT_NAME", "OS_TENANT_NAME"]),
        project_id: variable(&["OS_PROJECT_ID", "OS_TENANT_ID"]),
        domain_name: variable(&["OS_DOMAIN_NAME"]),
        domain_id: variable(&["OS_DOMAIN_ID"]),
        application_credential_id: variable(&["OS_APPLICATION_CREDENTIAL_ID"]),
        application_credential_name: variable(&["OS_APPLICATION_CREDENTIAL_NAME"]),
        application_credential_secret: Secret::new(variable(&["OS_APPLICATION_CREDENTIAL_SECRET"])),
        ..config.clone()
    }
}

/// Builds the body of a token request. Missing fields are left for the identity service to report.
fn credentials(account: &OpenStackSdConfig) -> Value {
    let domain = if account.domain_id.is_empty() {
        json!({ "name": account.domain_name })
    } else {
        json!({ "id": account.domain_id })
    };
    let mut user = match &*account.userid {
        "" => json!({ "name": account.username, "domain": domain }),
        id => json!({ "id": id }),
    };

    if account.password.is_empty() {
        let secret = account.application_credential_secret.expose();
        let credential = match &*account.application_credential_id {
            "" => json!({ "name": account.application_credential_name, "user": user, "secret": secret }),
            id => json!({ "id": id, "secret": secret }),
        };
        // An application credential is already scoped to a project.
        return json!({ "auth": { "identity": {
            "methods": ["application_credential"], "application_credential": credential,
        } } });
    }

    user["password"] = account.password.expose().into();
    let mut auth = json!({ "identity": { "methods": ["password"], "password": { "user": user } } });
    let has_domain = !account.domain_id.is_empty() || !account.domain_name.is_empty();
    if !account.project_id.is_empty() {
        auth["scope"] = json!({ "project": { "id": account.project_id } });
    } else if !account.project_name.is_empty() {
        auth["scope"] = json!({ "project": { "name": account.project_name, "domain": domain } });
    } else if has_domain {
        auth["scope"] = json!({ "domain": domain });
    }

    json!({ "auth": auth })
}

struct Session<'a> {
    config: &'a OpenStackSdConfig,
    api: &'a Api,
    headers: HeaderMap,
    /// The service catalog, which lists the endpoints.
    catalog: Vec<Value>,
}

impl<'a> Session<'a> {
    async fn log_in(config: &'a OpenStackSdConfig, api: &'a Api) -> Result<Self, RefreshError> {
        let account = identity(config, api);
        let endpoint = account.identity_endpoint.trim_end_matches('/');
        if endpoint.is_empty() {
            return Err(RefreshError::Http("neither identity_endpoint nor the variable OS_AUTH_URL is set".into()));
        }
        let endpoint = if endpoint.ends_with("/v3") { endpoint.to_owned() } else { format!("{endpoint}/v3") };
        let url = api.clouds.url(&format!("{endpoint}/auth/tokens"))?;
        let response = api.client.post_json(&url, &credentials(&account)).await?;
        let mut token = response.headers.get(NEW_TOKEN).cloned().ok_or_else(|| response.broken("it has no token"))?;
        token.set_sensitive(true);
        let catalog = items(&response.json()?, "/token/catalog").to_vec();
        Ok(Self { config, api, headers: HeaderMap::from_iter([(TOKEN, token)]), catalog })
    }

    /// Returns the URL of a service in the configured region, without adding an API version.
    fn endpoint(&self, service: &str) -> Result<String, RefreshError> {
        let OpenStackSdConfig { region, availability, .. } = self.config;
        let endpoints = self.catalog.iter().filter(|entry| text(entry, "/type") == service);
        let mut endpoints = endpoints.flat_map(|entry| items(entry, "/endpoints"));
        let is_here = |endpoint: &&Value| {
            text(endpoint, "/interface") == *availability
                && (text(endpoint, "/region") == *region || text(endpoint, "/region_id") == *region)
        };
        let found = endpoints.find(is_here).map(|endpoint| text(endpoint, "/url"));
        let missing = || format!("OpenStack has no {availability} endpoint for {service} in region {region:?}");
        Ok(found.ok_or_else(|| RefreshError::Http(missing()))?.trim_end_matches('/').to_owned())
    }

    async fn list(&self, url: &str, items: &'static str) -> Result<Vec<Value>, RefreshError> {
        self.api.list(List { url, headers: self.headers.clone(), items, next: Some(("marker", marker)) }).await
    }

    /// Lists the items of a service whose paths start with `/v2.0`.
    async fn list_v2(&self, service: &str, path: &str, items: &'static str) -> Result<Vec<Value>, RefreshError> {
        let endpoint = self.endpoint(service)?;
        let endpoint = endpoint.trim_end_matches("/v2.0");
        self.list(&format!("{endpoint}/v2.0/{path}"), items).await
    }

    async fn instances(&self) -> Result<Vec<Target>, RefreshError> {
        let ports = self.list_v2("network", "ports", "/ports").await?;
        let devices: BTreeMap<_, _> = ports.iter().map(|port| (text(port, "/id"), text(port, "/device_id"))).collect();
        let mut floating = BTreeMap::new();
        for ip in self.list_v2("network", "floatingips", "/floatingips").await? {
            let fixed = text(&ip, "/fixed_ip_address");
            if let Some(device) = devices.get(&text(&ip, "/port_id")).filter(|_| !fixed.is_empty()) {
                floating.insert((device.clone(), fixed), text(&ip, "/floating_ip_address"));
            }
        }

        let all = if self.config.all_tenants { "?all_tenants=true" } else { "" };
        let servers = self.list(&format!("{}/servers/detail{all}", self.endpoint("compute")?), "/servers").await?;
        let public: BTreeSet<_> = floating.values().cloned().collect();

        let mut targets = Vec::new();
        for server in &servers {
            let mut labels = MetaLabels::new(PREFIX);
            labels.pairs("tag_", pairs(server, "/metadata"));
            fill(&mut labels, server, INSTANCE);
            // Older responses contain only the flavor's ID.
            let flavor = ["/flavor/original_name", "/flavor/id"].map(|pointer| text(server, pointer));
            labels.set_if("instance_flavor", flavor.iter().find(|flavor| !flavor.is_empty()));

            for (pool, ips) in server.get("addresses").and_then(Value::as_object).into_iter().flatten() {
                let own = items(ips, "").iter().map(|ip| text(ip, "/addr"));
                for ip in own.filter(|ip| !ip.is_empty() && !public.contains(ip)) {
                    let mut labels = labels.clone();
                    labels.set("address_pool", pool);
                    labels.set("private_ip", &ip);
                    labels.set_if("public_ip", floating.get(&(text(server, "/id"), ip.clone())));
                    targets.push((address(&ip, self.config.port), labels.build()));
                }
            }
        }

        Ok(targets)
    }

    async fn hypervisors(&self) -> Result<Vec<Target>, RefreshError> {
        let url = format!("{}/os-hypervisors/detail", self.endpoint("compute")?);
        let target = |hypervisor: &Value| {
            let mut labels = MetaLabels::new(PREFIX);
            fill(&mut labels, hypervisor, HYPERVISOR);
            (address(&text(hypervisor, "/host_ip"), self.config.port), labels.build())
        };
        Ok(self.list(&url, "/hypervisors").await?.iter().map(target).collect())
    }

    async fn load_balancers(&self) -> Result<Vec<Target>, RefreshError> {
        let balancers = self.list_v2("load-balancer", "lbaas/loadbalancers", "/loadbalancers").await?;
        let listeners = self.list_v2("load-balancer", "lbaas/listeners", "/listeners").await?;
        let floating = self.list_v2("network", "floatingips", "/floatingips").await?;

        let target = |balancer: &Value| {
            let is_own = |listener: &&Value| {
                let balancers = items(listener, "/loadbalancers").iter();
                text(listener, "/protocol") == "PROMETHEUS"
                    && balancers.into_iter().any(|of| text(of, "/id") == text(balancer, "/id"))
            };
            let listener = listeners.iter().find(is_own)?;

            let mut labels = MetaLabels::new(PREFIX);
            fill(&mut labels, balancer, LOAD_BALANCER);
            labels.set("loadbalancer_tags", texts(balancer, "/tags").join(","));
            let port = text(balancer, "/vip_port_id");
            let public = floating.iter().rfind(|ip| !port.is_empty() && text(ip, "/port_id") == port);
            labels.set_if("loadbalancer_floating_ip", public.map(|ip| text(ip, "/floating_ip_address")));
            Some((address(&text(balancer, "/vip_address"), text(listener, "/protocol_port")), labels.build()))
        };

        Ok(balancers.iter().filter_map(target).collect())
    }
}

/// Extracts the pagination marker from the link to the next page. The link itself is not followed, because it may point
/// to an address that is only reachable inside the cloud.
fn marker(page: &Value, _: usize, _: u32) -> Option<String> {
    let links = page.as_object()?.iter().filter(|(name, _)| name.ends_with("_links"));
    let next = links.flat_map(|(_, links)| items(links, "")).find(|link| text(link, "/rel") == "next")?;
    let url = Url::parse("http://relative").ok()?.join(&text(next, "/href")).ok()?;
    url.query_pairs().find(|(name, _)| name == "marker").map(|(_, value)| value.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_sent_in_the_format_of_keystone() {
        let account = |yaml: &str| {
            let config = format!("{{role: instance, region: r, {yaml}}}");
            let config: OpenStackSdConfig = pharos_config::load::parse(&config).unwrap().unwrap();
            credentials(&config)["auth"].to_string()
        };
        for (yaml, expected) in [
            (
                "username: u, password: p, domain_id: d, project_id: t",
                json!({
                    "identity": { "methods": ["password"], "password": { "user": { "name": "u", "domain": { "id": "d" }, "password": "p" } } },
                    "scope": { "project": { "id": "t" } },
                }),
            ),
            (
                "userid: u, password: p",
                json!({ "identity": { "methods": ["password"], "password": { "user": { "id": "u", "password": "p" } } } }),
            ),
            (
                "application_credential_id: a, application_credential_secret: s",
                json!({ "identity": { "methods": ["application_credential"], "application_credential": { "id": "a", "secret": "s" } } }),
            ),
            (
                "username: u, domain_name: d, application_credential_name: a, application_credential_secret: s",
                json!({ "identity": {
                    "methods": ["application_credential"],
                    "application_credential": { "name": "a", "user": { "name": "u", "domain": { "name": "d" } }, "secret": "s" },
                } }),
            ),
        ] {
            assert_eq!(account(yaml), expected.to_string(), "{yaml}");
        }
    }
}
