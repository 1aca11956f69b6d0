//! Translates the HTTP client settings of a monitor's endpoints: credentials, TLS and proxies. References to Secrets
//! and ConfigMaps are resolved.

use serde_json::{Map, Value, json};

use super::objects::MonitorObjects;
use super::{Problem, copy};

/// Resolves a monitor's references to Secrets and ConfigMaps in its namespace.
#[derive(Clone, Copy, Debug)]
pub(super) struct Assets<'a> {
    pub(super) objects: &'a MonitorObjects,
    pub(super) namespace: &'a str,
}

/// Adds an endpoint's HTTP client settings to a job.
pub(super) fn add(job: &mut Map<String, Value>, endpoint: &Value, assets: Assets<'_>) -> Result<(), Problem> {
    copy(job, endpoint, &[("followRedirects", "follow_redirects"), ("enableHttp2", "enable_http2")]);
    add_proxy(job, endpoint, assets)?;
    add_tls(job, endpoint, assets)?;
    copy(job, endpoint, &[("bearerTokenFile", "bearer_token_file")]);
    let token = &endpoint["bearerTokenSecret"];
    if token["name"].as_str().is_some_and(|name| !name.is_empty()) {
        job.insert("bearer_token".into(), assets.secret(token)?.into());
    }
    let basic = &endpoint["basicAuth"];
    if !basic.is_null() {
        let [username, password] = ["username", "password"].map(|key| assets.secret(&basic[key]));
        job.insert("basic_auth".into(), json!({"username": username?, "password": password?}));
    }
    let authorization = &endpoint["authorization"];
    if !authorization.is_null() {
        let mut to = Map::new();
        let scheme = authorization["type"].as_str().map(str::trim).filter(|scheme| !scheme.is_empty());
        to.insert("type".into(), scheme.unwrap_or("Bearer").into());
        if !authorization["credentials"].is_null() {
            to.insert("credentials".into(), assets.secret(&authorization["credentials"])?.into());
        }
        job.insert("authorization".into(), to.into());
    }
    let oauth2 = &endpoint["oauth2"];
    if !oauth2.is_null() {
        let mut to = Map::new();
        to.insert("client_id".into(), assets.any(&oauth2["clientId"])?.into());
        to.insert("client_secret".into(), assets.secret(&oauth2["clientSecret"])?.into());
        copy(
            &mut to,
            oauth2,
            &[("tokenUrl", "token_url"), ("scopes", "scopes"), ("endpointParams", "endpoint_params")],
        );
        add_proxy(&mut to, oauth2, assets)?;
        add_tls(&mut to, oauth2, assets)?;
        job.insert("oauth2".into(), to.into());
    }
    Ok(())
}

pub(super) fn add_proxy(to: &mut Map<String, Value>, from: &Value, assets: Assets<'_>) -> Result<(), Problem> {
    let keys = [("proxyUrl", "proxy_url"), ("noProxy", "no_proxy"), ("proxyFromEnvironment", "proxy_from_environment")];
    copy(to, from, &keys);
    let Some(headers) = from["proxyConnectHeader"].as_object() else { return Ok(()) };
    let mut read = Map::new();
    for (name, secrets) in headers {
        let values = secrets.as_array().into_iter().flatten().map(|secret| assets.secret(secret));
        read.insert(name.clone(), values.collect::<Result<Vec<_>, _>>()?.into());
    }
    to.insert("proxy_connect_header".into(), read.into());
    Ok(())
}

fn add_tls(to: &mut Map<String, Value>, from: &Value, assets: Assets<'_>) -> Result<(), Problem> {
    let from = &from["tlsConfig"];
    let mut tls = Map::new();
    copy(&mut tls, from, &[("insecureSkipVerify", "insecure_skip_verify")]);
    for key in ["ca", "cert"] {
        if from[key].as_object().is_some_and(|reference| !reference.is_empty()) {
            tls.insert(key.into(), assets.any(&from[key])?.into());
        }
    }
    if !from["keySecret"].is_null() {
        tls.insert("key".into(), assets.secret(&from["keySecret"])?.into());
    }
    copy(
        &mut tls,
        from,
        &[
            ("serverName", "server_name"),
            ("minVersion", "min_version"),
            ("maxVersion", "max_version"),
            ("caFile", "ca_file"),
            ("certFile", "cert_file"),
            ("keyFile", "key_file"),
        ],
    );
    if !tls.is_empty() {
        to.insert("tls_config".into(), tls.into());
    }
    Ok(())
}

impl Assets<'_> {
    fn secret(self, selector: &Value) -> Result<String, Problem> {
        self.objects.referred("Secret", self.namespace, selector)
    }

    /// Resolves a reference of the form `{secret: …}` or `{configMap: …}`.
    fn any(self, either: &Value) -> Result<String, Problem> {
        match &either["configMap"] {
            Value::Null => self.secret(&either["secret"]),
            selector => self.objects.referred("ConfigMap", self.namespace, selector),
        }
    }
}
