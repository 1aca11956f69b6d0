//! Tests the targets that each mechanism discovers, and that it keeps them while its service fails.

use super::mock_service::Service;
use super::promtool::{assert_labels, assert_recorded_labels};

const OPENSTACK: &str = "identity_endpoint: 'http://SERVER/v3', region: RegionOne, username: u, password: p, domain_name: d, project_name: t";
const OVHCLOUD: &str = "endpoint: 'http://SERVER/ovh', application_key: a, application_secret: s, consumer_key: c";
const PUPPETDB: &str = r#"url: 'http://SERVER', query: 'resources { type = "Apache::Vhost" }'"#;
const TRITON: &str = "account: a, dns_suffix: triton.example, endpoint: triton.example";
const AWS: &str = "endpoint: 'http://SERVER/', region: eu-west-1, access_key: a, secret_key: s";

/// For each case: the mechanism, the fixture with the expected labels, the shared part of the configuration, and the
/// rest of it.
const MECHANISMS: &[(&str, &str, &str, &str)] = &[
    ("openstack", "instances", OPENSTACK, "role: instance, port: 9100, all_tenants: true"),
    ("openstack", "hypervisors", OPENSTACK, "role: hypervisor"),
    ("openstack", "loadbalancers", OPENSTACK, "role: loadbalancer"),
    ("ovhcloud", "dedicated_server", OVHCLOUD, "service: dedicated_server"),
    ("ovhcloud", "vps", OVHCLOUD, "service: vps"),
    ("outscale", "machines", "endpoint: 'http://SERVER/outscale', access_key: a, secret_key: s", "port: 9100"),
    ("eureka", "instances", "server: 'http://SERVER/eureka'", ""),
    ("puppetdb", "nodes", PUPPETDB, "port: 9100"),
    ("puppetdb", "parameters", PUPPETDB, "include_parameters: true"),
    ("ecs", "tasks", AWS, "port: 9100"),
    ("rds", "instances", AWS, "port: 9100, filters: [{name: engine, values: [aurora-mysql, aurora-postgresql]}]"),
    ("mq", "brokers", AWS, ""),
    ("msk", "nodes", AWS, "port: 11001"),
    ("elasticache", "caches", AWS, ""),
    ("lightsail", "instances", AWS, "port: 9100"),
    ("marathon", "tasks", "servers: ['http://SERVER']", ""),
    ("kuma", "dataplanes", "server: 'http://SERVER'", ""),
    ("uyuni", "endpoints", "server: 'http://SERVER', username: u, password: 'p&<'", ""),
    ("triton", "containers", TRITON, ""),
    ("triton", "nodes", TRITON, "role: cn"),
];

#[tokio::test]
async fn labels_are_those_of_prometheus_and_failures_keep_the_targets() {
    for (mechanism, name, shared, own) in MECHANISMS {
        let service = Service::start(mechanism).await;
        let config = format!("{mechanism}_sd_configs: [{{{shared}, {own}}}]");
        let config = config.replace("SERVER", &service.server.address.to_string());
        let name = format!("{mechanism}/{name}");
        // All other mechanisms query the configured address, and promtool adds nothing to their labels.
        if matches!(*mechanism, "triton" | "ecs" | "kuma") {
            assert_recorded_labels(service.options().0, &name, &config).await;
        } else {
            assert_labels(&name, &config).await;
        }
        service.assert_lasting(&config).await;
    }
}
