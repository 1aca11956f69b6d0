//! A container format: a magic number, then sections of kind, length, checksum and payload, then an end section.
//!
//! The checksum also covers the kind and the length. A file without an end section is truncated.

use std::io;

use pharos_model::binary::{Malformed, Reader};

const END: u8 = 0;
const HEADER_BYTES: usize = 1 + 8 + 4;

/// Appends one section whose payload `fill` writes.
pub(super) fn put_section(out: &mut Vec<u8>, kind: u8, fill: impl FnOnce(&mut Vec<u8>)) {
    let start = begin_section(out);
    fill(out);
    end_section(out, start, kind);
}

/// Appends the space for the header of a section, and returns its position.
pub(super) fn begin_section(out: &mut Vec<u8>) -> usize {
    out.extend_from_slice(&[0; HEADER_BYTES]);
    out.len() - HEADER_BYTES
}

/// Fills in the header at `start`, for a payload that extends to the end of `out`.
pub(super) fn end_section(out: &mut [u8], start: usize, kind: u8) {
    let len = (out.len() - start - HEADER_BYTES) as u64;
    out[start] = kind;
    out[start + 1..start + 9].copy_from_slice(&len.to_le_bytes());
    let crc = checksum(kind, len, &out[start + HEADER_BYTES..]);
    out[start + 9..start + HEADER_BYTES].copy_from_slice(&crc.to_le_bytes());
}

pub(super) fn put_end(out: &mut Vec<u8>) {
    put_section(out, END, |_| {});
}

fn checksum(kind: u8, len: u64, payload: &[u8]) -> u32 {
    let mut hasher = begin_checksum(kind, len);
    hasher.update(payload);
    hasher.finalize()
}

/// Starts the checksum of a section, to be continued with its payload.
fn begin_checksum(kind: u8, len: u64) -> crc32fast::Hasher {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&[kind]);
    hasher.update(&len.to_le_bytes());
    hasher
}

/// Returns the kind and payload of every section before the end section.
pub(super) fn read_sections<'a>(bytes: &'a [u8], magic: &[u8; 8]) -> Result<Vec<(u8, &'a [u8])>, Malformed> {
    let mut reader = Reader::new(bytes.strip_prefix(magic).ok_or(Malformed("magic number"))?);
    let mut sections = Vec::new();
    loop {
        let kind = reader.u8("section kind")?;
        let len = reader.u64("section length")?;
        let crc = reader.u32("section checksum")?;
        let len_here = usize::try_from(len).map_err(|_| Malformed("section length"))?;
        let payload = reader.bytes(len_here, "section length")?;
        if checksum(kind, len, payload) != crc {
            return Err(Malformed("section: its checksum does not match"));
        }
        match (kind, reader.is_empty()) {
            (END, true) => return Ok(sections),
            (END, false) => return Err(Malformed("end of file")),
            _ => sections.push((kind, payload)),
        }
    }
}

/// A streaming parser for sections. It accepts pieces of any size and buffers no payload.
#[derive(Debug)]
pub(super) struct SectionStream {
    /// The expected magic number, or `None` once it has been read.
    magic: Option<&'static [u8; 8]>,
    /// The bytes received so far of the magic number or the next header.
    head: Vec<u8>,
    section: Option<Section>,
    is_over: bool,
}

/// A section whose payload is being read.
#[derive(Debug)]
struct Section {
    kind: u8,
    left: u64,
    crc: u32,
    hasher: crc32fast::Hasher,
}

/// The events of one section, in the order in which they occur.
#[derive(Debug)]
pub(super) enum Part<'a> {
    /// The start of a section, with the length of its payload.
    Begin(u64),
    Bytes(&'a [u8]),
    /// The end of a section whose checksum matches.
    End,
}

impl SectionStream {
    pub(super) fn new(magic: &'static [u8; 8]) -> Self {
        Self { magic: Some(magic), head: Vec::new(), section: None, is_over: false }
    }

    /// Returns whether the end section has been read.
    pub(super) fn is_over(&self) -> bool {
        self.is_over
    }

    /// Parses `bytes` and calls `take` with the kind and each event of every section except the end section.
    pub(super) fn feed(
        &mut self,
        mut bytes: &[u8],
        mut take: impl FnMut(u8, Part<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        while !bytes.is_empty() {
            if self.is_over {
                return Err(malformed("end of file"));
            }

            if let Some(section) = &mut self.section {
                let here = usize::try_from(section.left).unwrap_or(usize::MAX).min(bytes.len());
                let (payload, rest) = bytes.split_at(here);
                section.hasher.update(payload);
                section.left -= here as u64;
                bytes = rest;
                take(section.kind, Part::Bytes(payload))?;
            } else {
                bytes = self.begin(bytes)?;
                if let Some(section) = self.section.as_ref().filter(|section| section.kind != END) {
                    take(section.kind, Part::Begin(section.left))?;
                }
            }

            if let Some(section) = self.section.take_if(|section| section.left == 0) {
                if section.hasher.finalize() != section.crc {
                    return Err(malformed("section: its checksum does not match"));
                }
                match section.kind {
                    END => self.is_over = true,
                    kind => take(kind, Part::End)?,
                }
            }
        }
        Ok(())
    }

    /// Consumes bytes of the magic number or a header, and returns the remaining input.
    fn begin<'a>(&mut self, bytes: &'a [u8]) -> io::Result<&'a [u8]> {
        let wanted = self.magic.map_or(HEADER_BYTES, |magic| magic.len()) - self.head.len();
        let (head, rest) = bytes.split_at(wanted.min(bytes.len()));
        self.head.extend_from_slice(head);
        if head.len() < wanted {
            return Ok(rest);
        }

        let head = std::mem::take(&mut self.head);
        if let Some(magic) = self.magic.take() {
            return if head == magic { Ok(rest) } else { Err(malformed("magic number")) };
        }

        let mut reader = Reader::new(&head);
        let mut read = || Ok((reader.u8("section")?, reader.u64("section")?, reader.u32("section")?));
        let (kind, left, crc) = read().map_err(|Malformed(field)| malformed(field))?;
        if kind == END && left > 0 {
            return Err(malformed("end section"));
        }
        self.section = Some(Section { kind, left, crc, hasher: begin_checksum(kind, left) });
        Ok(rest)
    }
}

fn malformed(field: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, Malformed(field))
}
