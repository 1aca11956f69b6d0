//! Discovers ElastiCache serverless caches and the nodes of cache clusters.

use pharos_config::discovery::AwsTargets;
use serde_json::{Value, json};

use super::super::discoverer::RefreshError;
use super::super::fields::{fill_tags, text};
use super::super::inventory::Target;
use super::super::labels::{MetaLabels, address};
use super::super::xml::items;
use super::names::Fields;
use super::service::{Pages, Service, all};

const SERVERLESS: Fields = Fields {
    prefix: "serverless_cache_",
    plain: "
ARN CreateTime DailySnapshotTime Description Engine FullEngineVersion KmsKeyId MajorEngineVersion
SnapshotRetentionLimit Status UserGroupId",
    renamed: &[
        ("name", "/ServerlessCacheName"),
        ("endpoint_address", "/Endpoint/Address"),
        ("endpoint_port", "/Endpoint/Port"),
        ("reader_endpoint_address", "/ReaderEndpoint/Address"),
        ("reader_endpoint_port", "/ReaderEndpoint/Port"),
        ("cache_usage_limit_data_storage_maximum", "/CacheUsageLimits/DataStorage/Maximum"),
        ("cache_usage_limit_data_storage_minimum", "/CacheUsageLimits/DataStorage/Minimum"),
        ("cache_usage_limit_data_storage_unit", "/CacheUsageLimits/DataStorage/Unit"),
        ("cache_usage_limit_ecpu_per_second_maximum", "/CacheUsageLimits/ECPUPerSecond/Maximum"),
        ("cache_usage_limit_ecpu_per_second_minimum", "/CacheUsageLimits/ECPUPerSecond/Minimum"),
        // Prometheus keeps the misspelled names that it had before 3.17.
        ("endpoint_reader_address", "/ReaderEndpoint/Address"),
        ("endpoint_reader_port", "/ReaderEndpoint/Port"),
        ("cache_usage_limit_data_storagemaximum", "/CacheUsageLimits/DataStorage/Maximum"),
        ("cache_usage_limit_data_storageminimum", "/CacheUsageLimits/DataStorage/Minimum"),
        ("cache_usage_limit_data_storageunit", "/CacheUsageLimits/DataStorage/Unit"),
        ("cache_usage_limit_ecpu_per_secondmaximum", "/CacheUsageLimits/ECPUPerSecond/Maximum"),
        ("cache_usage_limit_ecpu_per_secondminimum", "/CacheUsageLimits/ECPUPerSecond/Minimum"),
    ],
};
const CLUSTER: Fields = Fields {
    prefix: "cache_cluster_",
    plain: "
ARN AtRestEncryptionEnabled AuthTokenEnabled AutoMinorVersionUpgrade CacheClusterCreateTime CacheClusterId
CacheClusterStatus CacheNodeType CacheSubnetGroupName ClientDownloadLandingPage Engine EngineVersion IpDiscovery
NetworkType NumCacheNodes PreferredAvailabilityZone PreferredMaintenanceWindow PreferredOutpostArn
ReplicationGroupId ReplicationGroupLogDeliveryEnabled SnapshotRetentionLimit SnapshotWindow
TransitEncryptionEnabled TransitEncryptionMode",
    renamed: &[
        ("auth_token_last_modified", "/AuthTokenLastModifiedDate"),
        ("cache_parameter_group", "/CacheParameterGroup/CacheParameterGroupName"),
        ("configuration_endpoint_address", "/ConfigurationEndpoint/Address"),
        ("configuration_endpoint_port", "/ConfigurationEndpoint/Port"),
        ("notification_topic_arn", "/NotificationConfiguration/TopicArn"),
        ("notification_topic_status", "/NotificationConfiguration/TopicStatus"),
    ],
};
const PENDING: Fields = Fields {
    prefix: "cache_cluster_pending_modified_values_",
    plain: "
AuthTokenStatus CacheNodeType EngineVersion NumCacheNodes TransitEncryptionEnabled TransitEncryptionMode",
    renamed: &[],
};
const NODE: Fields = Fields {
    prefix: "cache_cluster_node_",
    plain: "CustomerOutpostArn ParameterGroupStatus SourceCacheNodeId",
    renamed: &[
        ("id", "/CacheNodeId"),
        ("status", "/CacheNodeStatus"),
        ("create_time", "/CacheNodeCreateTime"),
        ("availability_zone", "/CustomerAvailabilityZone"),
        ("endpoint_address", "/Endpoint/Address"),
        ("endpoint_port", "/Endpoint/Port"),
    ],
};
const LOG: &[(&str, &str)] = &[
    ("destination_type", "/DestinationType"),
    ("log_format", "/LogFormat"),
    ("log_type", "/LogType"),
    ("status", "/Status"),
    ("message", "/Message"),
    ("log_group", "/DestinationDetails/CloudWatchLogsDetails/LogGroup"),
    ("delivery_stream", "/DestinationDetails/KinesisFirehoseDetails/DeliveryStream"),
];

pub(super) async fn targets(service: &Service, wanted: &AwsTargets) -> Result<Vec<Target>, RefreshError> {
    let serverless = Pages { items: "/ServerlessCaches/member", next: ("NextToken", "/NextToken") };
    let clusters = Pages { items: "/CacheClusters/CacheCluster", next: ("Marker", "/Marker") };
    let (serverless, clusters) = futures::try_join!(
        find(
            service,
            "DescribeServerlessCaches",
            json!({ "MaxResults": 50 }),
            &serverless,
            "ServerlessCacheName",
            named(wanted, "serverlesscache"),
        ),
        find(
            service,
            "DescribeCacheClusters",
            json!({ "MaxRecords": 100, "ShowCacheNodeInfo": true }),
            &clusters,
            "CacheClusterId",
            named(wanted, "replicationgroup"),
        ),
    )?;

    let found = serverless.iter().map(|cache| (cache, true)).chain(clusters.iter().map(|cluster| (cluster, false)));
    let found = found.map(async |(cache, is_serverless)| {
        let arn = text(cache, "/ARN");
        let tags = match &*arn {
            "" => Value::Null,
            arn => service.request("ListTagsForResource", &json!({ "ResourceName": arn })).await?,
        };
        let tags = items(&tags, "/TagList/Tag");
        Ok(if is_serverless { serverless_target(cache, tags).into_iter().collect() } else { nodes(cache, tags) })
    });
    Ok(all(found.collect()).await?.concat())
}

/// Returns the names of the configured resources of type `kind`. They are configured as ARNs:
/// `arn:aws:elasticache:REGION:ACCOUNT:KIND:NAME`.
fn named(wanted: &AwsTargets, kind: &str) -> Vec<String> {
    let parts = wanted.clusters.iter().map(|arn| arn.split(':').collect::<Vec<_>>());
    parts.filter(|parts| parts.len() > 6 && parts[5] == kind).map(|parts| parts[6].to_owned()).collect()
}

/// Lists the resources with the given `names`, or all resources if `names` is empty.
async fn find(
    service: &Service,
    action: &str,
    wanted: Value,
    pages: &Pages,
    key: &str,
    names: Vec<String>,
) -> Result<Vec<Value>, RefreshError> {
    if names.is_empty() {
        return service.list(action, wanted, pages).await;
    }
    let found = names.into_iter().map(|name| {
        let mut wanted = wanted.clone();
        wanted[key] = name.into();
        service.list(action, wanted, pages)
    });
    Ok(all(found.collect()).await?.concat())
}

/// Returns the target for a cache or node, or `None` if it has no address, as is the case while it is being created.
fn at(endpoint: &Value, labels: &MetaLabels) -> Option<Target> {
    let [host, port] = ["/Endpoint/Address", "/Endpoint/Port"].map(|pointer| text(endpoint, pointer));
    (!host.is_empty() && !port.is_empty()).then(|| (address(&host, port), labels.build()))
}

fn serverless_target(cache: &Value, tags: &[Value]) -> Option<Target> {
    let mut labels = MetaLabels::new("__meta_elasticache_");
    labels.set("deployment_option", "serverless");
    fill_tags(&mut labels, "serverless_cache_tag_", tags);
    SERVERLESS.fill(&mut labels, cache);
    for (name, list) in
        [("security_group_id", "/SecurityGroupIds/SecurityGroupId"), ("subnet_id", "/SubnetIds/SubnetId")]
    {
        for (number, id) in items(cache, list).iter().enumerate() {
            labels.set(&format!("serverless_cache_{name}_{number}"), text(id, ""));
        }
    }
    at(cache, &labels)
}

fn nodes(cluster: &Value, tags: &[Value]) -> Vec<Target> {
    let mut labels = MetaLabels::new("__meta_elasticache_");
    labels.set("deployment_option", "node");
    fill_tags(&mut labels, "cache_cluster_tag_", tags);
    CLUSTER.fill(&mut labels, cluster);
    if let Some(pending) = cluster.get("PendingModifiedValues") {
        PENDING.fill(&mut labels, pending);
        let removed = items(pending, "/CacheNodeIdsToRemove/CacheNodeId").iter().map(|id| text(id, ""));
        let removed = removed.collect::<Vec<_>>().join(",");
        labels.set("cache_cluster_pending_modified_values_cache_node_ids_to_remove", removed);
    }

    let lists = [
        ("log_delivery_configuration", "/LogDeliveryConfigurations/LogDeliveryConfiguration", LOG),
        ("security_group_membership", "/SecurityGroups/member", &[("id", "/SecurityGroupId"), ("status", "/Status")]),
    ];
    for (list, pointer, fields) in lists {
        for (number, item) in items(cluster, pointer).iter().enumerate() {
            for (name, pointer) in fields {
                labels.set(&format!("cache_cluster_{list}_{name}_{number}"), text(item, pointer));
            }
        }
    }

    let nodes = items(cluster, "/CacheNodes/CacheNode").iter().filter_map(|node| {
        let mut labels = labels.clone();
        NODE.fill(&mut labels, node);
        at(node, &labels)
    });
    nodes.collect()
}
