//! Discovers RDS database instances that belong to a cluster.

use pharos_config::discovery::AwsTargets;
use serde_json::{Value, json};

use super::super::discoverer::RefreshError;
use super::super::fields::{fill_tags, text};
use super::super::inventory::Target;
use super::super::labels::{MetaLabels, address};
use super::super::xml::items;
use super::names::Fields;
use super::service::{Pages, Service, all};

const NEXT: (&str, &str) = ("Marker", "/Marker");
const CLUSTERS: Pages = Pages { items: "/DBClusters/DBCluster", next: NEXT };
const CLUSTER: Fields = Fields {
    prefix: "cluster_",
    plain: "
ActivityStreamKinesisStreamName ActivityStreamKmsKeyId ActivityStreamMode ActivityStreamStatus AllocatedStorage
AutoMinorVersionUpgrade AutomaticRestartTime AwsBackupRecoveryPointArn BacktrackConsumedChangeRecords
BacktrackWindow BackupRetentionPeriod Capacity CharacterSetName CloneGroupId ClusterCreateTime
ClusterScalabilityType CopyTagsToSnapshot CrossAccountClone DBSystemId DatabaseInsightsMode DatabaseName
DeletionProtection EarliestBacktrackTime EarliestRestorableTime Endpoint Engine EngineLifecycleSupport
EngineMode EngineVersion GlobalClusterIdentifier GlobalWriteForwardingRequested GlobalWriteForwardingStatus
HostedZoneId HttpEndpointEnabled IAMDatabaseAuthenticationEnabled IOOptimizedNextAllowedModificationTime Iops
KmsKeyId LatestRestorableTime LocalWriteForwardingStatus MasterUsername MonitoringInterval MonitoringRoleArn
MultiAZ NetworkType PercentProgress PerformanceInsightsEnabled PerformanceInsightsKMSKeyId
PerformanceInsightsRetentionPeriod Port PreferredBackupWindow PreferredMaintenanceWindow PubliclyAccessible
ReaderEndpoint ReplicationSourceIdentifier ServerlessV2PlatformVersion Status StorageEncrypted
StorageEncryptionType StorageThroughput StorageType UpgradeRolloutOrder",
    renamed: &[
        ("arn", "/DBClusterArn"),
        ("identifier", "/DBClusterIdentifier"),
        ("instance_class", "/DBClusterInstanceClass"),
        ("parameter_group", "/DBClusterParameterGroup"),
        ("resource_id", "/DbClusterResourceId"),
        ("subnet_group", "/DBSubnetGroup"),
    ],
};
const INSTANCE: Fields = Fields {
    prefix: "instance_",
    plain: "
ActivityStreamEngineNativeAuditFieldsIncluded ActivityStreamKinesisStreamName ActivityStreamKmsKeyId
ActivityStreamMode ActivityStreamPolicyStatus ActivityStreamStatus AllocatedStorage AutoMinorVersionUpgrade
AutomaticRestartTime AutomationMode AvailabilityZone AwsBackupRecoveryPointArn BackupRetentionPeriod
BackupTarget CACertificateIdentifier CharacterSetName CopyTagsToSnapshot CustomIamInstanceProfile
CustomerOwnedIpEnabled DBClusterIdentifier DBName DBSystemId DatabaseInsightsMode DedicatedLogVolume
DeletionProtection Engine EngineLifecycleSupport EngineVersion EnhancedMonitoringResourceArn
IAMDatabaseAuthenticationEnabled InstanceCreateTime Iops IsStorageConfigUpgradeAvailable KmsKeyId
LatestRestorableTime LicenseModel MasterUsername MaxAllocatedStorage MonitoringInterval MonitoringRoleArn
MultiAZ MultiTenant NcharCharacterSetName NetworkType PercentProgress PerformanceInsightsEnabled
PerformanceInsightsKMSKeyId PerformanceInsightsRetentionPeriod PreferredBackupWindow PreferredMaintenanceWindow
PromotionTier PubliclyAccessible ReadReplicaSourceDBClusterIdentifier ReadReplicaSourceDBInstanceIdentifier
ReplicaMode ResumeFullAutomationModeTime SecondaryAvailabilityZone StorageEncrypted StorageEncryptionType
StorageThroughput StorageType StorageVolumeStatus TdeCredentialArn Timezone UpgradeRolloutOrder",
    renamed: &[
        ("arn", "/DBInstanceArn"),
        ("class", "/DBInstanceClass"),
        ("identifier", "/DBInstanceIdentifier"),
        ("status", "/DBInstanceStatus"),
        ("port", "/DbInstancePort"),
        ("resource_id", "/DbiResourceId"),
        ("subnet_group", "/DBSubnetGroup/DBSubnetGroupName"),
        ("endpoint_address", "/Endpoint/Address"),
        ("endpoint_hosted_zone_id", "/Endpoint/HostedZoneId"),
        ("endpoint_port", "/Endpoint/Port"),
        ("listener_endpoint_address", "/ListenerEndpoint/Address"),
        ("listener_endpoint_hosted_zone_id", "/ListenerEndpoint/HostedZoneId"),
        ("listener_endpoint_port", "/ListenerEndpoint/Port"),
    ],
};

pub(super) async fn targets(service: &Service, wanted: &AwsTargets) -> Result<Vec<Target>, RefreshError> {
    let clusters = if wanted.clusters.is_empty() {
        service.list("DescribeDBClusters", json!({ "MaxRecords": 100 }), &CLUSTERS).await?
    } else {
        let named = wanted.clusters.iter().map(async |name| {
            let parameters = json!({ "DBClusterIdentifier": name });
            service.list("DescribeDBClusters", parameters, &CLUSTERS).await
        });
        all(named.collect()).await?.concat()
    };
    let found = clusters.iter().map(|cluster| in_cluster(service, cluster, wanted));
    Ok(all(found.collect()).await?.concat())
}

async fn in_cluster(service: &Service, cluster: &Value, wanted: &AwsTargets) -> Result<Vec<Target>, RefreshError> {
    let own = ("db-cluster-id".to_owned(), vec![text(cluster, "/DBClusterArn")]);
    let more = wanted.filters.iter().map(|filter| (filter.name.clone(), filter.values.clone()));
    let filters = [own].into_iter().chain(more);
    let filters = filters.map(|(name, values)| json!({ "Name": name, "Values": { "Value": values } }));
    let parameters = json!({ "MaxRecords": 100, "Filters": { "Filter": filters.collect::<Vec<_>>() } });
    let pages = Pages { items: "/DBInstances/DBInstance", next: NEXT };
    let instances = service.list("DescribeDBInstances", parameters, &pages).await?;
    let mut common = MetaLabels::new("__meta_rds_");
    fill_tags(&mut common, "cluster_tag_", items(cluster, "/TagList/Tag"));
    CLUSTER.fill(&mut common, cluster);
    Ok(instances.iter().filter_map(|instance| target(instance, cluster, common.clone(), wanted.port)).collect())
}

/// Returns the target for an instance, or `None` if it has no address, as is the case while it is being created.
fn target(instance: &Value, cluster: &Value, mut labels: MetaLabels, port: i64) -> Option<Target> {
    fill_tags(&mut labels, "instance_tag_", items(instance, "/TagList/Tag"));
    INSTANCE.fill(&mut labels, instance);
    let name = text(instance, "/DBInstanceIdentifier");
    let mut members = items(cluster, "/DBClusterMembers/DBClusterMember").iter();
    let member = members.find(|member| text(member, "/DBInstanceIdentifier") == name);
    labels.set_if("instance_is_cluster_writer", member.map(|member| text(member, "/IsClusterWriter")));
    let host = Some(text(instance, "/Endpoint/Address")).filter(|host| !host.is_empty())?;
    Some((address(&host, port), labels.build()))
}
