//! Encoding of the page list of one column in an index object.

use pharos_model::binary::{Malformed, Reader, put_varint};

use super::super::page::PageMetadata;

pub(super) fn put_pages(out: &mut Vec<u8>, pages: &[PageMetadata]) {
    put_varint(out, pages.len() as u64);
    for page in pages {
        put_varint(out, page.offset);
        put_varint(out, u64::from(page.len));
        put_varint(out, u64::from(page.rows));
        out.extend_from_slice(&page.crc.to_le_bytes());
    }
}

/// Reads the pages of one column. They must cover the rows exactly, be in order and lie within the file.
pub(super) fn read_pages(reader: &mut Reader<'_>, rows: u64, file_bytes: u64) -> Result<Vec<PageMetadata>, Malformed> {
    const FIELD: &str = "page";
    let mut pages = Vec::new();
    let mut covered = 0_u64;
    let mut end = 0_u64;

    for _ in 0..reader.varint32("page count")? {
        let page = PageMetadata {
            offset: reader.varint(FIELD)?,
            len: reader.varint32(FIELD)?,
            rows: reader.varint32(FIELD)?,
            crc: reader.u32(FIELD)?,
        };
        let page_end = page.offset.checked_add(u64::from(page.len)).ok_or(Malformed(FIELD))?;
        if page.rows == 0 || page.offset < end || page_end > file_bytes {
            return Err(Malformed(FIELD));
        }

        end = page_end;
        covered += u64::from(page.rows);
        pages.push(page);
    }

    if covered != rows {
        return Err(Malformed(FIELD));
    }
    Ok(pages)
}
