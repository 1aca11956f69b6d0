//! Discovers the exporters on the systems that Uyuni manages, through its XML-RPC API.

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method};
use pharos_config::discovery::UyuniSdConfig;
use quick_xml::escape::escape;
use reqwest::Url;
use serde_json::{Map, Value};

use super::api::ApiClient;
use super::discoverer::RefreshError;
use super::fields::{self, fill, text};
use super::inventory::{Api, Inventory, InventoryConfig as _, Target, inventories};
use super::labels::MetaLabels;
use super::xml::items;

const ENDPOINT: &[(&str, &str)] = &[
    ("system_id", "/system_id"),
    ("endpoint_name", "/endpoint_name"),
    ("exporter", "/exporter_name"),
    ("proxy_module", "/module"),
    ("metrics_path", "/path"),
];
const NETWORK: &[(&str, &str)] = &[("minion_hostname", "/hostname"), ("primary_fqdn", "/primary_fqdn")];

inventories! { UyuniDiscovery: UyuniSdConfig, "uyuni"; }

impl Inventory for UyuniSdConfig {
    async fn targets(&self, api: &Api) -> Result<Vec<Target>, RefreshError> {
        let url = api.clouds.url(&format!("{}/rpc/api", self.server.trim_end_matches('/')))?;
        let mut service = Service { client: api.client.clone().hiding(self.password.expose()), url };

        // The session only needs to last until the next refresh.
        let seconds = format!("<int>{}</int>", self.interval().as_secs().max(60));
        let user = [string(&self.username), string(self.password.expose()), seconds];
        let session = text(&service.call("auth.login", &user).await?, "");
        service.client = service.client.hiding(&session);
        let session = string(&session);

        let entitled = [session.clone(), string(&self.entitlement)];
        let systems = service.call("system.listSystemGroupsForSystemsWithEntitlement", &entitled).await?;
        let systems = fields::items(&systems, "");
        let ids = systems.iter().map(|system| format!("<value><int>{}</int></value>", text(system, "/id")));
        let of_systems = [session, format!("<array><data>{}</data></array>", ids.collect::<String>())];
        let endpoints = service.call("system.monitoring.listEndpoints", &of_systems).await?;
        let networks = service.call("system.getNetworkForSystems", &of_systems).await?;

        let target = |endpoint: &Value| {
            let id = text(endpoint, "/system_id");
            let mut labels = MetaLabels::new("__meta_uyuni_");
            fill(&mut labels, endpoint, ENDPOINT);
            labels.set("scheme", if text(endpoint, "/tls_enabled") == "1" { "https" } else { "http" });

            let system = systems.iter().find(|system| text(system, "/id") == id);
            let groups = system.map_or(&[][..], |system| fields::items(system, "/system_groups"));
            let groups: Vec<_> = groups.iter().map(|group| text(group, "/name")).collect();
            labels.set("groups", groups.join(&self.separator));

            let network = fields::items(&networks, "").iter().find(|network| text(network, "/system_id") == id);
            let network = network.unwrap_or(&Value::Null);
            fill(&mut labels, network, NETWORK);
            (format!("{}:{}", text(network, "/hostname"), text(endpoint, "/port")), labels.build())
        };

        Ok(fields::items(&endpoints, "").iter().map(target).collect())
    }
}

struct Service {
    client: ApiClient,
    url: Url,
}

impl Service {
    async fn call(&self, method: &str, parameters: &[String]) -> Result<Value, RefreshError> {
        let parameters = parameters.iter().map(|value| format!("<param><value>{value}</value></param>"));
        let parameters: String = parameters.collect();
        let call = format!(
            "<?xml version=\"1.0\"?><methodCall><methodName>{method}</methodName><params>{parameters}</params></methodCall>"
        );
        let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("text/xml"))]);
        let response = self.client.send(Method::POST, &self.url, &headers, Bytes::from(call)).await?;
        let found = response.xml("methodResponse", "")?;
        if let Some(fault) = found.pointer("/fault/value") {
            return Err(response.broken(format!("{method} failed: {}", text(&plain(fault), "/faultString"))).into());
        }
        let value = found.pointer("/params/param/value");
        Ok(plain(value.ok_or_else(|| response.broken(format!("{method} returned no value")))?))
    }
}

fn string(text: &str) -> String {
    format!("<string>{}</string>", escape(text))
}

/// Converts an XML-RPC value to plain arrays, objects and strings, dropping the type elements.
fn plain(value: &Value) -> Value {
    let Some(fields) = value.as_object() else { return value.clone() };
    match fields.iter().next() {
        Some((kind, array)) if kind == "array" => items(array, "/data/value").iter().map(plain).collect(),
        Some((kind, of)) if kind == "struct" => {
            let members = items(of, "/member").iter();
            let members =
                members.map(|member| (text(member, "/name"), plain(member.get("value").unwrap_or(&Value::Null))));
            Value::Object(members.collect::<Map<_, _>>())
        }
        Some((_, single)) => single.clone(),
        None => Value::Null,
    }
}
