//! Parses the flags that configure a node's storage.

use std::path::{Path, PathBuf};
use std::time::Duration;

use pharos_replica::config::{Downsampling, NodeConfig};
use pharos_storage::record::StartTimestampMode;

use super::FlagError;
use super::cluster::read_cluster;
use super::reader::FlagReader;
use super::table::{DELETE_DELAY, DOWNSAMPLING, RESTORE_FROM, RETENTION_TIME, SHIP_INTERVAL, STATE_KEY_FILE};

/// The allowance on top of the query timeout for transit between nodes and for clock skew.
const QUERY_MARGIN: Duration = Duration::from_secs(5 * 60);
const DELETE_DELAY_MIN: Duration = Duration::from_secs(15 * 60);
/// The default leaves three minutes for retries and a failover before five minutes of samples are at risk.
const SHIP_INTERVAL_DEFAULT: Duration = Duration::from_secs(120);
const CORES: &str = "cpu.cores";
const CORES_MAX: usize = 1_024;
const RETENTION_NOTICE: Duration = Duration::from_secs(24 * 3600);

pub(super) fn read_node(read: &FlagReader<'_>, features: &[String]) -> Result<NodeConfig, FlagError> {
    let texts = read.0;
    let has = |feature: &str| features.iter().any(|name| name == feature);
    Ok(NodeConfig {
        storage_path: PathBuf::from(&texts["storage.path"]),
        cores: cores(read)?,
        object_store: Some(texts["object-store"].clone()).filter(|url| !url.is_empty()),
        object_delete_delay: delete_delay(read)?,
        restore_from: restore_from(read)?,
        forces_restore: read.bool("object-store.restore-force"),
        accepts_loss: read.bool("object-store.restore-accept-loss"),
        is_restore_confirmed: read.bool("object-store.restore-confirmed"),
        state_key_file: Some(&texts[STATE_KEY_FILE]).filter(|path| !path.is_empty()).map(PathBuf::from),
        ship_interval: ship_interval(read)?,
        cache_bytes: match texts["storage.cache.size"].as_str() {
            "" => None,
            _ => Some(read.bytes("storage.cache.size")?),
        },
        retention_time: read.duration_unless_zero(RETENTION_TIME)?,
        retention_bytes: read.bytes_unless_zero("storage.tsdb.retention.size")?,
        has_default_retention: has_local_store(read),
        retention_notice: RETENTION_NOTICE,
        seal_interval: read.duration("storage.seal-interval")?,
        downsampling: Downsampling {
            is_on: read.bool(DOWNSAMPLING),
            yields_to_size: false,
            keep_ms: [
                read.duration_unless_zero("storage.retention.resolution-5m")?.map(|keep| keep.as_millis() as i64),
                read.duration_unless_zero("storage.retention.resolution-1h")?.map(|keep| keep.as_millis() as i64),
            ],
        },
        merge_limits: None,
        checkpoint_interval: read.duration("storage.checkpoint-interval")?,
        tenants_max: Some(read.number("storage.max-tenants", 0)?).filter(|max| *max > 0),
        series_limit: Some(read.number("storage.series-limit", 0)? as u32).filter(|limit| *limit > 0),
        partitions: read.partitions("cluster.partitions")?,
        spread_target_series: Some(read.number("cluster.spread-target-series", 0)?).filter(|series| *series > 0),
        cluster: read_cluster(texts)?,
        start_timestamps: StartTimestampMode {
            stored: has("st-storage"),
            zero_samples: has("created-timestamp-zero-ingestion"),
        },
        query_store_bytes_max: read.bytes_unless_zero("query.max-store-bytes")?,
        is_only_alertmanager: false,
        alone_after: None,
        compared_file: None,
        joins_only_same_file: false,
    })
}

fn restore_from(read: &FlagReader<'_>) -> Result<Option<String>, FlagError> {
    match read.0[RESTORE_FROM].as_str() {
        "" => Ok(None),
        id if id.len() == 32 && id.bytes().all(|digit| digit.is_ascii_hexdigit()) => Ok(Some(id.to_ascii_lowercase())),
        _ => Err(read.error(
            RESTORE_FROM,
            "must be a cluster id of 32 hexadecimal digits: see v1/cluster.json in the object store",
        )),
    }
}

fn ship_interval(read: &FlagReader<'_>) -> Result<Option<Duration>, FlagError> {
    if !read.0[SHIP_INTERVAL].is_empty() {
        return read.duration_unless_zero(SHIP_INTERVAL);
    }
    // A store inside the storage path is lost together with the WAL, so shipping would only cost disk writes.
    Ok((!has_local_store(read)).then_some(SHIP_INTERVAL_DEFAULT))
}

/// Returns whether the object store is inside the storage path.
fn has_local_store(read: &FlagReader<'_>) -> bool {
    let url = &read.0["object-store"];
    let storage_path = std::path::absolute(&read.0["storage.path"]);
    let is_inside = |dir: &str| storage_path.is_ok_and(|storage_path| Path::new(dir).starts_with(storage_path));
    url.is_empty() || url.strip_prefix("file://").is_some_and(is_inside)
}

fn cores(read: &FlagReader<'_>) -> Result<usize, FlagError> {
    match read.number_unless_empty(CORES, 1)? {
        Some(cores) if cores > CORES_MAX => Err(read.error(CORES, format!("must be at most {CORES_MAX}"))),
        Some(cores) => Ok(cores),
        None => Ok(crate::machine::cores(read.memory_limit("memory.limit")?)),
    }
}

fn delete_delay(read: &FlagReader<'_>) -> Result<Duration, FlagError> {
    let query_timeout = read.duration("query.timeout")?;
    match read.duration_unless_zero(DELETE_DELAY)? {
        None => Ok(DELETE_DELAY_MIN.max(query_timeout.saturating_add(QUERY_MARGIN))),
        Some(given) if given > query_timeout => Ok(given),
        Some(_) => {
            Err(read
                .error(DELETE_DELAY, "must be above --query.timeout, because running queries may still read the files"))
        }
    }
}
