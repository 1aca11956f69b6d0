//! Discovers the HTTPS endpoints of Amazon MQ brokers, at which they serve their metrics.

use serde_json::{Value, json};

use super::super::discoverer::RefreshError;
use super::super::fields::{items, pairs, text, texts};
use super::super::inventory::Target;
use super::super::labels::MetaLabels;
use super::names::Fields;
use super::service::{Pages, Service, all};

const BROKER: &str = "authenticationStrategy autoMinorVersionUpgrade brokerArn brokerId brokerName brokerState created \
    dataReplicationMode deploymentMode engineType engineVersion hostInstanceType pendingAuthenticationStrategy \
    pendingDataReplicationMode pendingEngineVersion pendingHostInstanceType pendingStorageSize publiclyAccessible \
    storageSize storageType";
const LDAP: &str = "roleBase roleName roleSearchMatching roleSearchSubtree serviceAccountUsername userBase \
    userRoleName userSearchMatching userSearchSubtree";

/// For each object in the description of a broker: its JSON pointer, the prefix of its labels, and its fields.
const OBJECTS: &[(&str, &str, &str)] = &[
    ("", "", BROKER),
    ("/configurations/current", "configurations_current_", "id revision"),
    ("/dataReplicationMetadata", "data_replication_metadata_", "dataReplicationRole"),
    (
        "/dataReplicationMetadata/dataReplicationCounterpart",
        "data_replication_metadata_data_replication_counterpart_",
        "brokerId region",
    ),
    ("/encryptionOptions", "encryption_options_", "kmsKeyId useAwsOwnedKey"),
    ("/ldapServerMetadata", "ldap_server_metadata_", LDAP),
    ("/logs", "logs_", "audit auditLogGroup general generalLogGroup"),
    ("/logs/pending", "logs_pending_", "audit general"),
    ("/maintenanceWindowStartTime", "maintenance_window_start_time_", "dayOfWeek timeOfDay timeZone"),
    ("/pendingDataReplicationMetadata", "pending_data_replication_metadata_", "dataReplicationRole"),
    (
        "/pendingDataReplicationMetadata/dataReplicationCounterpart",
        "pending_data_replication_metadata_data_replication_counterpart_",
        "brokerId region",
    ),
    ("/pendingLdapServerMetadata", "pending_ldap_server_metadata_", LDAP),
];
/// The labels whose value is a list, joined with commas.
const LISTS: &[(&str, &str)] = &[
    ("ldap_server_metadata_hosts", "/ldapServerMetadata/hosts"),
    ("pending_ldap_server_metadata_hosts", "/pendingLdapServerMetadata/hosts"),
    ("pending_security_groups", "/pendingSecurityGroups"),
    ("security_groups", "/securityGroups"),
    ("subnet_ids", "/subnetIds"),
];

pub(super) async fn targets(service: &Service) -> Result<Vec<Target>, RefreshError> {
    let pages = Pages { items: "/brokerSummaries", next: ("nextToken", "/nextToken") };
    let summaries = service.list("/v1/brokers", json!({ "maxResults": 100 }), &pages).await?;

    let found = summaries.iter().map(async |summary| {
        let broker = service.request(&format!("/v1/brokers/{}", text(summary, "/brokerId")), &json!({})).await?;
        Ok(targets_of(&broker))
    });
    Ok(all(found.collect()).await?.concat())
}

/// Returns one target for each HTTPS endpoint. The nodes of a RabbitMQ cluster are several endpoints of one instance.
fn targets_of(broker: &Value) -> Vec<Target> {
    let mut labels = MetaLabels::new("__meta_mq_");
    labels.pairs("tags_", pairs(broker, "/tags"));
    for &(pointer, prefix, plain) in OBJECTS {
        if let Some(object) = broker.pointer(pointer) {
            Fields { prefix, plain, renamed: &[] }.fill(&mut labels, object);
        }
    }
    for (name, pointer) in LISTS {
        labels.set(name, texts(broker, pointer).join(","));
    }

    let mut targets = Vec::new();
    for instance in items(broker, "/brokerInstances") {
        labels.set("broker_instance_ip_address", text(instance, "/ipAddress"));
        for endpoint in texts(instance, "/endpoints") {
            if let Some(address) = endpoint.strip_prefix("https://") {
                labels.set("broker_instance_endpoint", &endpoint);
                targets.push((address.to_owned(), labels.build()));
            }
        }
    }
    targets
}
