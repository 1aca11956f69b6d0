//! Changes `drop.yml`, and writes through the receiver of remote write, which applies it.

use std::sync::Arc;

use pharos_ingest::receive::{MetadataStore, Metrics, Receiver, ReceiverConfig, TenantRules, WriteError};
use pharos_ingest::remote_write::{Admission, RequestHeaders};
use pharos_model::binary::put_varint;
use pharos_model::matcher::all_match;
use pharos_model::{LabelSet, Matcher};
use pharos_node::dropping::DROP_DOCUMENT;
use prometheus::Registry;

use super::writes::{INSTANCES, labels};
use super::{Run, tenant_id};
use crate::cluster::{Violation, retry, until};
use crate::model::Key;
use crate::plan::{Sender, TENANTS};

impl Run {
    /// The model never learns of the dropped sample, so a query that returns it is wrong.
    pub(super) async fn write_while_dropping(&mut self, sender: Sender, instance: u8) -> Result<(), Violation> {
        let server = self.cluster.heal().await?;
        let tenant = tenant_id(sender.tenant);
        let text = format!("drop: [{{tenant: {}, match: '{{instance=\"{instance}\"}}'}}]", TENANTS[sender.tenant]);
        self.push_document(&server, DROP_DOCUMENT, &text).await?;
        let rule = [Matcher::equal("instance", instance.to_string())];
        let drops = || server.node.drop_rules().of(&tenant);
        until("the drop rules apply", async || Ok(drops().is_some_and(|it| it.rules().eq([&rule[..]])))).await?;

        let (ts, new_value) = self.senders.advance();
        let mut message = Vec::new();
        let mut kept = Vec::new();
        for key in (0..INSTANCES).map(|instance| Key { sender, instance, ts }) {
            let is_kept = !all_match(&rule, &labels(&key));
            let value = if is_kept { self.model.send(key, new_value) } else { new_value };
            kept.extend(is_kept.then_some(key));
            put_field(&mut message, 1, &series(&labels(&key), ts, value as f64));
        }
        let metrics = Metrics::register(&Registry::new()).expect("the registry is empty");
        let sink = server.node.router().clone();
        let metadata = Arc::new(MetadataStore::new(0));
        let receiver = Receiver::new(ReceiverConfig::new(1), sink, metadata, server.node.clock().clone(), metrics);
        let write = async || {
            let admission =
                Admission::in_turn(&receiver, &tenant, RequestHeaders::default()).await.map_err(|it| it.to_string())?;
            let admission = admission.with_rules(TenantRules { drops: drops(), ..TenantRules::default() });
            match Box::pin(admission.write(snappy(&message).into())).await {
                Ok(_) => Ok(None),
                Err(WriteError::PartlyRejected { first, .. }) => Ok(Some(first)),
                Err(error) => Err(error.to_string()),
            }
        };
        match retry("a write", write).await? {
            None => kept.into_iter().for_each(|key| self.model.acknowledge(key)),
            Some(reason) if self.has_window => {
                return Err(format!("a sample that is not dropped is rejected: {reason}"));
            }
            Some(_) => {}
        }
        Ok(())
    }
}

/// Encodes a `TimeSeries` of remote write 1.0 with one sample.
fn series(labels: &LabelSet, ts: i64, value: f64) -> Vec<u8> {
    const VALUE_TAG: u8 = 0x09;
    const TIMESTAMP_TAG: u8 = 0x10;
    let mut series = Vec::new();
    for label in labels {
        let mut pair = Vec::new();
        put_field(&mut pair, 1, label.name.as_bytes());
        put_field(&mut pair, 2, label.value.as_bytes());
        put_field(&mut series, 1, &pair);
    }
    let mut sample = [&[VALUE_TAG][..], &value.to_le_bytes()[..], &[TIMESTAMP_TAG][..]].concat();
    put_varint(&mut sample, ts as u64);
    put_field(&mut series, 2, &sample);
    series
}

/// Encodes a Snappy block that has only literals.
fn snappy(message: &[u8]) -> Vec<u8> {
    const LITERAL_BYTES_MAX: usize = 60;
    let mut block = Vec::new();
    put_varint(&mut block, message.len() as u64);
    for literal in message.chunks(LITERAL_BYTES_MAX) {
        block.push((literal.len() as u8 - 1) << 2);
        block.extend_from_slice(literal);
    }
    block
}

fn put_field(out: &mut Vec<u8>, number: u8, bytes: &[u8]) {
    out.push((number << 3) | 2);
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}
