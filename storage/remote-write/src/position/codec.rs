//! The binary encoding of the sending progress and of the Raft log records that update it. Integers are LEB128 varints,
//! and signed integers are zigzag-encoded first.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use pharos_model::binary::{Malformed, Reader, put_prefixed, put_signed, put_varint};
use pharos_model::{RecordKind, TenantId, TimeRange};

use super::{Behind, Change, Position, Positions, Progress, Recipient, Record};

const BEGIN: u8 = 0;
const NEXT: u8 = 1;
const END: u8 = 2;
const PART: u8 = 3;

impl Record {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![RecordKind::RemoteWritePosition as u8];
        self.recipient.put(&mut out);
        match self.change {
            Change::Begin { watermark_ms } => {
                out.push(BEGIN);
                put_signed(&mut out, watermark_ms);
            }
            Change::Next { sent_round, watermark_ms } => {
                out.push(NEXT);
                put_varint(&mut out, sent_round);
                put_signed(&mut out, watermark_ms);
            }
            Change::Part { sent_round, before_ms } => {
                out.push(PART);
                put_varint(&mut out, sent_round);
                put_signed(&mut out, before_ms);
            }
            Change::End => out.push(END),
        }
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        if reader.u8("kind of a record")? != RecordKind::RemoteWritePosition as u8 {
            return Err(Malformed("kind of a record"));
        }
        let recipient = Recipient::read(&mut reader)?;
        let change = match reader.u8("change of a record")? {
            BEGIN => Change::Begin { watermark_ms: reader.signed("watermark")? },
            NEXT => Change::Next { sent_round: reader.varint("round")?, watermark_ms: reader.signed("watermark")? },
            PART => Change::Part { sent_round: reader.varint("round")?, before_ms: reader.signed("time")? },
            END => Change::End,
            _ => return Err(Malformed("change of a record")),
        };
        if reader.is_empty() { Ok(Self { recipient, change }) } else { Err(Malformed("end of a record")) }
    }
}

impl Recipient {
    fn put(&self, out: &mut Vec<u8>) {
        put_prefixed(out, self.tenant.as_str().as_bytes());
        put_prefixed(out, self.destination.as_bytes());
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let tenant = TenantId::new(reader.prefixed_str("tenant")?).map_err(|_| Malformed("tenant"))?;
        Ok(Self { tenant, destination: reader.prefixed_str("destination")?.to_owned() })
    }
}

impl Positions {
    /// Encodes the sending progress of all destinations. The result is empty if there are no destinations.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for (recipient, position) in &self.0.lock().positions {
            let Position { round, sent_ms, watermark_ms, resend, behind } = position;
            recipient.put(&mut out);
            put_varint(&mut out, *round);
            put_signed(&mut out, *sent_ms);
            put_signed(&mut out, *watermark_ms);
            resend.put(&mut out);
            behind.put(&mut out);
        }
        out
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        let mut positions = BTreeMap::new();
        while !reader.is_empty() {
            let recipient = Recipient::read(&mut reader)?;
            let position = Position {
                round: reader.varint("round")?,
                sent_ms: reader.signed("time of a round")?,
                watermark_ms: reader.signed("watermark")?,
                resend: Behind::read(&mut reader)?,
                behind: Behind::read(&mut reader)?,
            };
            positions.insert(recipient, position);
        }
        Ok(Self(Mutex::new(Progress { positions, ..Progress::default() })))
    }
}

impl Behind {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(u8::from(self.any.is_some()));
        self.any.iter().for_each(|range| put_range(out, *range));
        put_varint(out, self.series.len() as u64);
        for (labels, range) in &self.series {
            put_prefixed(out, labels);
            put_range(out, *range);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let mut behind = Self::default();
        behind.any = reader.option("samples that came late", read_range)?;
        for _ in 0..reader.varint("count of series")? {
            let labels = reader.prefixed("labels")?;
            let range = read_range(reader)?;
            behind.add_range(labels, range);
        }
        Ok(behind)
    }
}

/// Appends a range as its start and the distance from the start to its end.
fn put_range(out: &mut Vec<u8>, range: TimeRange) {
    put_signed(out, range.start_ms);
    put_signed(out, range.end_ms.wrapping_sub(range.start_ms));
}

fn read_range(reader: &mut Reader<'_>) -> Result<TimeRange, Malformed> {
    let start_ms = reader.signed("start")?;
    Ok(TimeRange { start_ms, end_ms: start_ms.wrapping_add(reader.signed("end")?) })
}
