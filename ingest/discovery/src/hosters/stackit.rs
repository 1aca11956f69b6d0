//! Discovers STACKIT servers. A service account signs a JWT and exchanges it for an access token.

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Method};
use pharos_config::Secret;
use pharos_config::discovery::StackitSdConfig;
use pharos_http_client::cloud::{CloudError, signed_statement};
use serde_json::{Value, json};

use super::super::discoverer::RefreshError;
use super::super::fields::{fill, items, text};
use super::super::inventory::{Api, Inventory, List, Target, form, secret_header};
use super::super::labels::{MetaLabels, address, sanitized};

const TOKENS: &str = "https://service-account.api.stackit.cloud/token";
const JWT_BEARER: &str = "urn:ietf:params:oauth:grant-type:jwt-bearer";
const FIELDS: &[(&str, &str)] = &[
    ("id", "/id"),
    ("name", "/name"),
    ("availability_zone", "/availabilityZone"),
    ("status", "/status"),
    ("power_status", "/powerStatus"),
    ("type", "/machineType"),
];

impl Inventory for StackitSdConfig {
    async fn targets(&self, api: &Api) -> Result<Vec<Target>, RefreshError> {
        let endpoint = match &*self.endpoint {
            "" => format!("https://iaas.api.{}.stackit.cloud", self.region),
            own => own.trim_end_matches('/').to_owned(),
        };
        let url = format!("{endpoint}/v1/projects/{}/servers?details=true", self.project);
        let headers = log_in(self, api).await?;
        let servers = api.list(List { url: &url, headers, items: "/items", next: None }).await?;
        Ok(servers.iter().filter_map(|server| target(self, server)).collect())
    }
}

/// Returns the headers that carry an access token. They are empty if no service account key is configured, which leaves
/// authentication to the HTTP client settings.
async fn log_in(config: &StackitSdConfig, api: &Api) -> Result<HeaderMap, RefreshError> {
    let account = api.secret(&config.service_account_key, &config.service_account_key_path)?;
    if account.is_empty() {
        return Ok(HeaderMap::new());
    }

    let failed = |problem: &str| CloudError::Credentials(format!("STACKIT service account key: {problem}"));
    // Discard the parser's error message, because it could contain the key.
    let account: Value = serde_json::from_str(account.expose()).map_err(|_| failed("not a JSON file"))?;
    let mut key = api.secret(&config.private_key, &config.private_key_path)?;
    if key.is_empty() {
        key = Secret::new(text(&account, "/credentials/privateKey"));
    }
    if key.is_empty() {
        return Err(failed("it has no private key, and private_key is not set").into());
    }

    let field = |name: &str| text(&account, &format!("/credentials/{name}"));
    let claims = json!({ "iss": field("iss"), "sub": field("sub"), "aud": field("aud") });
    let signed = signed_statement(claims, "RS512", &field("kid"), &key, &api.context).map_err(CloudError::from)?;

    let body = Bytes::from(form(&[("grant_type", JWT_BEARER), ("assertion", &signed)])[1..].to_owned());
    let form = HeaderValue::from_static("application/x-www-form-urlencoded");
    let headers = HeaderMap::from_iter([(CONTENT_TYPE, form)]);
    let response: Value = api.client.send(Method::POST, &api.clouds.url(TOKENS)?, &headers, body).await?.json()?;

    let header = secret_header(&format!("Bearer {}", text(&response, "/access_token")))?;
    Ok(HeaderMap::from_iter([(AUTHORIZATION, header)]))
}

/// Returns the target for a server, or `None` if it has no address.
fn target(config: &StackitSdConfig, server: &Value) -> Option<Target> {
    let mut labels = MetaLabels::new("__meta_stackit_");
    for (key, value) in server.pointer("/labels").and_then(Value::as_object).into_iter().flatten() {
        if let Some(value) = value.as_str() {
            labels.set(&format!("labelpresent_{}", sanitized(key)), true);
            labels.set(&format!("label_{}", sanitized(key)), value);
        }
    }
    fill(&mut labels, server, FIELDS);
    labels.set("project", &config.project);

    let of_interfaces = |pointer: &str| {
        let found = items(server, "/nics").iter().map(|of| (text(of, "/networkName"), text(of, pointer)));
        found.filter(|(_, ip)| !ip.is_empty()).collect::<Vec<_>>()
    };
    let public = of_interfaces("/publicIp");
    let private = of_interfaces("/ipv4");
    labels.pairs("private_ipv4_", private.iter().map(|(network, ip)| (network, ip)));
    labels.set_if("public_ipv4", public.first().map(|(_, ip)| ip));

    let (_, host) = public.first().or(private.first())?;
    Some((address(host, config.port), labels.build()))
}
