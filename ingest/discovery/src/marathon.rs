//! Discovers the tasks of Marathon applications, with one target for each port.

use http::HeaderMap;
use http::header::AUTHORIZATION;
use pharos_config::discovery::MarathonSdConfig;
use serde_json::Value;

use super::discoverer::RefreshError;
use super::fields::{items, pairs, text};
use super::inventory::{Api, Inventory, Target, inventories, secret_header};
use super::labels::{MetaLabels, address};

inventories! { MarathonDiscovery: MarathonSdConfig, "marathon"; }

impl Inventory for MarathonSdConfig {
    async fn targets(&self, api: &Api) -> Result<Vec<Target>, RefreshError> {
        let token = api.secret(&self.auth_token, &self.auth_token_file)?;
        let mut headers = HeaderMap::new();
        if !token.is_empty() {
            headers.insert(AUTHORIZATION, secret_header(&format!("token={}", token.expose()))?);
        }
        let mut failed = RefreshError::Http("no Marathon server is configured".into());
        // Every server has the complete list, so the first successful response is enough.
        for server in &self.servers {
            let url = api.clouds.url(&format!("{server}/v2/apps/?embed=apps.tasks"))?;
            match api.client.get_json::<Value>(&url, &headers).await {
                Ok(found) => return Ok(items(&found, "/apps").iter().flat_map(targets).collect()),
                Err(error) => failed = error.into(),
            }
        }
        Err(failed)
    }
}

/// A port that an application declares, with the prefix and the source of its labels.
struct Declared<'a> {
    /// 0 if the port is assigned per task.
    port: u64,
    labels: (&'static str, &'a Value),
}

fn targets(application: &Value) -> Vec<Target> {
    let mut labels = MetaLabels::new("__meta_marathon_");
    labels.set("app", text(application, "/id"));
    labels.set("image", text(application, "/container/docker/image"));
    labels.pairs("app_label_", pairs(application, "/labels"));

    let has_own_network = text(application, "/networks/0/mode") == "container";
    let declared = declared(application, has_own_network);
    let mut targets = Vec::new();
    for task in items(application, "/tasks") {
        let ports: Vec<u64> = items(task, "/ports").iter().filter_map(Value::as_u64).collect();
        let ip = text(task, "/ipAddresses/0/ipAddress");
        let host = if has_own_network && !ip.is_empty() { ip } else { text(task, "/host") };
        let count = if declared.is_empty() { ports.len() } else { declared.len() };

        for index in 0..count {
            let mut labels = labels.clone();
            labels.set("task", text(task, "/id"));
            labels.set("port_index", index);
            let declared = declared.get(index);
            if let Some(Declared { labels: (name, own), .. }) = declared {
                labels.pairs(name, pairs(own, "/labels"));
            }

            let fixed = declared.map(|declared| declared.port).filter(|port| *port != 0);
            let port = fixed.or_else(|| ports.get(index).copied().filter(|_| ports.len() == count));
            targets.push((address(&host, port.unwrap_or_default()), labels.build()));
        }
    }

    targets
}

fn declared(application: &Value, has_own_network: bool) -> Vec<Declared<'_>> {
    let mapped = if has_own_network { "/containerPort" } else { "/hostPort" };
    // Without `requirePorts`, the declared port belongs to a load balancer in front of the tasks.
    let defined = if text(application, "/requirePorts") == "true" { "/port" } else { "/none" };
    // Before version 1.5, Marathon has the port mappings under `docker`.
    let pointers = [
        ("/container/portMappings", mapped, "port_mapping_label_"),
        ("/container/docker/portMappings", mapped, "port_mapping_label_"),
        ("/portDefinitions", defined, "port_definition_label_"),
    ];
    let found = pointers.into_iter().find(|(pointer, ..)| !items(application, pointer).is_empty());
    let Some((pointer, port, name)) = found else { return Vec::new() };
    let port = |of: &Value| of.pointer(port).and_then(Value::as_u64).unwrap_or_default();
    items(application, pointer).iter().map(|of| Declared { port: port(of), labels: (name, of) }).collect()
}

#[cfg(test)]
mod tests {
    use super::super::Discovery;
    use super::super::tests::job;
    use super::super::tests::mock_service::Service;

    #[tokio::test]
    async fn a_server_that_is_gone_is_passed_over_and_a_new_token_used() {
        let service = Service::start("marathon").await;
        let token = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(token.path(), "first\n").unwrap();
        let servers = format!("['http://127.0.0.1:1', 'http://{}']", service.server.address);
        let file = format!("auth_token_file: '{}'", token.path().display());
        let config = format!("marathon_sd_configs: [{{servers: {servers}, refresh_interval: 20ms, {file}}}]");
        let discovery = Discovery::start(service.options().0);
        discovery.apply(&[job(&format!("{{job_name: k, {config}}}"))]).await;
        discovery.targets().wait_for(|sets| !sets["k"].is_empty()).await.unwrap();
        assert_eq!(service.server.last_header("authorization"), "token=first");
        std::fs::write(token.path(), "second").unwrap();
        while service.server.last_header("authorization") != "token=second" {
            tokio::task::yield_now().await;
        }
    }
}
