//! Imports a downsampled block, whose files never have a raw file. The hourly queries check its samples.

use pharos_maintenance::import_part::{PartBuilder, PartHeader};
use pharos_model::causes::with_causes;
use pharos_model::{BlockSpan, Matcher, Sample, TimeRange};
use pharos_storage::manifest::{ImportPosition, ProgressKind, ProgressName};
use pharos_tsdb_block::RawChunk;
use pharos_tsdb_block::chunk::aggregate::{AggregateChunk, ENCODING, Window};

use super::writes::{FIRST_MS, INSTANCES, labels};
use super::{Run, tenant_id};
use crate::cluster::{Violation, retry};
use crate::model::Key;
use crate::plan::{JOBS, Sender};
use crate::process::Server;

const BLOCK: &str = "01HF8Q2ZZZ000000000000TEST";
/// Each series has a sample in each of these milliseconds. The files of the first writes overlap them.
const TIMES: TimeRange = TimeRange { start_ms: FIRST_MS + 1, end_ms: FIRST_MS + SAMPLES as i64 };
const SAMPLES: u32 = 4;

impl Run {
    pub(super) async fn import_windows(&mut self, tenant: usize, deletes: bool) -> Result<(), Violation> {
        let server = self.server_with_store().await?;
        // No sender writes this job.
        let sender = Sender { tenant, job: JOBS };
        retry("an import", async || import(&server, sender).await).await?;
        for instance in 0..INSTANCES {
            (TIMES.start_ms..=TIMES.end_ms)
                .for_each(|ts| self.model.import_downsampled(Key { sender, instance, ts }, 1));
        }
        if deletes {
            let matchers = [Matcher::equal("job", JOBS.to_string()), Matcher::equal("instance", "0")];
            let delete = async || server.node.admin().delete_series(&tenant_id(tenant), &matchers, TIMES).await;
            retry("a deletion", async || delete().await.map_err(|error| with_causes(&error))).await?;
            self.model.delete(|key| key.sender == sender && key.instance == 0);
        }
        Ok(())
    }
}

/// Sends one part to each partition. A partition whose progress says that it has the part ignores it.
async fn import(server: &Server, sender: Sender) -> Result<(), String> {
    let tenant = tenant_id(sender.tenant);
    let state =
        server.node.admin().import_state(&tenant, BLOCK, TIMES.end_ms, 0).await.map_err(|error| error.reason)?;
    let layouts = state.layouts(&tenant).ok_or("the layouts are invalid")?;
    let layout = layouts.in_era(layouts.schedule().eras_in(TIMES).next().expect("each time has an era"));
    let span = BlockSpan::new(TIMES.start_ms, TIMES.end_ms + 1);
    let kind = ProgressKind::FiveMinutes;
    let name = ProgressName { block: BLOCK, kind, span }.encode();
    let window = Window { ts: TIMES.end_ms, count: SAMPLES, sum: SAMPLES.into(), min: 1.0, max: 1.0, counter: 1.0 };
    let first = Some(Sample { ts: TIMES.start_ms, value: 1.0 });
    let data = AggregateChunk { first, windows: vec![window], last_value: Some(1.0), valueless_windows: 0 }.encode();
    for partition in layout.partitions() {
        let mut part = PartBuilder::default();
        let series = (0..INSTANCES).map(|instance| labels(&Key { sender, instance, ts: 0 }));
        for labels in series.filter(|labels| layout.of_series(&tenant, labels) == partition) {
            part.begin_series(&labels, &[]);
            part.push_chunk(&RawChunk { encoding: ENCODING, data: &data });
        }
        let header =
            PartHeader::new(&name, partition.0, span, None, ImportPosition { until_ms: span.end_ms, series: 0 });
        let part = part.finish(&header.with_resolution(kind.resolution_ms()));
        server.node.admin().import(&tenant, part).await.map_err(|error| error.reason)?;
    }
    Ok(())
}
