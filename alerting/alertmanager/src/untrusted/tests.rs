use pharos_test_server::{TestServer, respond};
use serde_json::json;

use super::*;
use crate::send::testing::{message, test_context};

fn load_config(config: &str, blocks_private_addresses: bool) -> Result<Loaded, String> {
    let files = json!({"a.tmpl": "{{ define \"own\" }}mine{{ end }}"});
    let upload = json!({"alertmanager_config": config, "template_files": files}).to_string();
    let context = test_context();
    context.files.write("/secret", "of the node");
    let firewall = Firewall { blocks_private_addresses, blocked_networks: Default::default() };
    load(&TenantId::anonymous(), &upload, Grammar::default(), &context.options, firewall)
}

fn with_receiver(keys: &str) -> String {
    format!("route: {{receiver: r}}\nreceivers: [{{name: r, {keys}}}]\n")
}

async fn failure(receiver: &str, blocks_private_addresses: bool) -> Option<String> {
    let loaded = load_config(&with_receiver(receiver), blocks_private_addresses).unwrap();
    loaded.senders["r"][0].send(&message(1)).await.failure().map(ToString::to_string)
}

#[test]
fn forbidden_settings_are_named() {
    let http =
        |keys| with_receiver(&format!("webhook_configs: [{{url: 'http://a.invalid', http_config: {{{keys}}}}}]"));
    for (config, expected) in [
        (with_receiver("webhook_configs: [url_file: /secret]"), "url_file is not allowed"),
        (with_receiver("") + "global: {<<: {smtp_auth_password_file: /secret}}", "smtp_auth_password_file is not"),
        (http("http_headers: {A: {files: [/secret]}}"), "files is not allowed"),
        (http("proxy_from_environment: true"), "proxies"),
        (with_receiver("") + "templates: [/secret]", "is a path"),
        (with_receiver("sns_configs: [{topic_arn: t, sigv4: {region: r}}]"), "cloud credentials"),
        (with_receiver(&format!("slack_configs: [{}]", "{},".repeat(201))), "201 integrations"),
        ("route: {group_interval: 1ms}".to_owned(), "at least"),
        (String::new(), "no route"),
    ] {
        let error = load_config(&config, true).unwrap_err();
        assert!(error.contains(expected), "{config}: {error}");
    }
    load_config(&(with_receiver("") + "inhibit_rules: [source_match: {log_file: a}]"), true).unwrap();
}

#[test]
fn uploaded_templates_render_within_lower_limits() {
    let templates = load_config(&with_receiver(""), true).unwrap().templates;
    let message = message(1);
    assert_eq!(templates.texts(&message).text("{{ template \"own\" }}").unwrap(), "mine");
    let error = templates.texts(&message).text("{{ range 300000 }}x{{ end }}").unwrap_err();
    assert!(error.contains("200000 steps"), "{error}");
}

#[tokio::test]
async fn senders_reach_neither_private_addresses_nor_files() {
    let server = TestServer::start(|_| respond(200, "text/plain", "")).await;
    let url = server.url("/");
    let address = server.address;
    let sns = format!(
        "sns_configs: [{{api_url: '{url}', topic_arn: t, sigv4: {{region: r, access_key: OWN, secret_key: hunter2}}}}]"
    );
    let email = format!("email_configs: [{{to: a@b, from: c@d, smarthost: '{address}'}}]");
    for receiver in [&format!("webhook_configs: [url: '{url}']"), &email, &sns] {
        let failure = failure(receiver, true).await.unwrap();
        assert!(failure.contains("firewall"), "{failure}");
    }
    // The name of this header hides its file from the check of keys.
    let hidden =
        format!("webhook_configs: [{{url: '{url}', http_config: {{http_headers: {{labels: {{files: [/secret]}}}}}}}}]");
    assert!(failure(&hidden, false).await.unwrap().contains("unable to read"));
    assert!(server.requests().is_empty());

    failure(&sns, false).await;
    assert!(server.last_header("authorization").contains("Credential=OWN/"));
}
