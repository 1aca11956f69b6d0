//! Allocates the series references of a partition.
//!
//! References are allocated in pages of 256. Each page belongs to one head, so a reference to another tenant's series
//! resolves as stale instead of to the wrong series. A page is freed when all of its series are removed.
//!
//! Invariant: a reference is never reused.

use pharos_model::binary::{Malformed, Reader, put_varint};

use crate::index::Slot;
use crate::record::SeriesRef;

const PAGE_REFS: usize = 256;
const PAGES_MAX: usize = 1 << 24;
const GONE: u32 = u32::MAX;

#[derive(Debug)]
struct Page {
    head: u32,
    assigned: u16,
    live: u16,
    slots: [u32; PAGE_REFS],
}

impl Page {
    fn new(head: u32) -> Self {
        Self { head, assigned: 0, live: 0, slots: [GONE; PAGE_REFS] }
    }
}

/// Maps series references to slots in heads.
#[derive(Debug, Default)]
pub(crate) struct SeriesRefTable {
    /// Every page that was ever opened. An entry becomes `None` once all of its series are removed.
    pages: Vec<Option<Box<Page>>>,
    /// The page from which each head allocates references.
    open: Vec<Option<u32>>,
}

impl SeriesRefTable {
    /// Returns the slot of a series, if it is live and belongs to this head.
    #[inline]
    pub(crate) fn resolve(&self, head: u32, series: SeriesRef) -> Option<Slot> {
        let page = self.pages.get(series.0 as usize / PAGE_REFS)?.as_ref()?;
        let slot = page.slots[series.0 as usize % PAGE_REFS];
        (page.head == head && slot != GONE).then_some(Slot(slot))
    }

    /// Allocates a new reference for `slot`. Returns `None` if the references are exhausted.
    pub(crate) fn assign(&mut self, head: u32, slot: Slot) -> Option<SeriesRef> {
        let number = self.page_with_space(head)?;
        let page = self.pages[number as usize].as_mut().expect("an open page is there");
        let at = usize::from(page.assigned);
        page.slots[at] = slot.0;
        page.assigned += 1;
        page.live += 1;
        Some(SeriesRef(number * PAGE_REFS as u32 + at as u32))
    }

    fn page_with_space(&mut self, head: u32) -> Option<u32> {
        if self.open.len() <= head as usize {
            self.open.resize(head as usize + 1, None);
        }
        if let Some(number) = self.open[head as usize] {
            let assigned = self.pages[number as usize].as_ref().map_or(PAGE_REFS, |page| usize::from(page.assigned));
            if assigned < PAGE_REFS {
                return Some(number);
            }
        }
        if self.pages.len() >= PAGES_MAX {
            return None;
        }
        self.pages.push(Some(Box::new(Page::new(head))));
        let number = self.pages.len() as u32 - 1;
        self.open[head as usize] = Some(number);
        Some(number)
    }

    /// Releases the reference of a removed series. The reference is stale afterwards.
    pub(crate) fn release(&mut self, series: SeriesRef) {
        let page_slot = &mut self.pages[series.0 as usize / PAGE_REFS];
        let page = page_slot.as_mut().expect("the page of a live series is there");
        let slot = &mut page.slots[series.0 as usize % PAGE_REFS];
        assert_ne!(*slot, GONE, "series reference {} is released twice", series.0);
        *slot = GONE;
        page.live -= 1;
        if page.live == 0 && usize::from(page.assigned) == PAGE_REFS {
            *page_slot = None;
        }
    }

    /// Sets the slot of a series that moved within its head or was restored from a checkpoint. Returns `false` if the
    /// reference was never allocated to this head.
    pub(crate) fn set_slot(&mut self, head: u32, series: SeriesRef, slot: Slot) -> bool {
        let number = series.0 as usize / PAGE_REFS;
        let Some(page_slot) = self.pages.get_mut(number) else { return false };
        let page = page_slot.get_or_insert_with(|| Box::new(Page { assigned: PAGE_REFS as u16, ..Page::new(head) }));
        let at = series.0 as usize % PAGE_REFS;
        if page.head != head || at >= usize::from(page.assigned) {
            return false;
        }
        page.live += u16::from(page.slots[at] == GONE);
        page.slots[at] = slot.0;
        true
    }

    /// Encodes the allocation state. The series themselves are encoded with their heads.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.pages.len() as u64);
        put_varint(out, self.open.len() as u64);
        for open in &self.open {
            // Page numbers are stored plus one, so that 0 means no page.
            put_varint(out, open.map_or(0, |number| u64::from(number) + 1));
            let assigned = open
                .and_then(|number| self.pages[number as usize].as_ref())
                .map_or(PAGE_REFS, |page| page.assigned.into());
            put_varint(out, assigned as u64);
        }
    }

    /// Decodes the output of [`Self::encode`]. The caller then adds the series with [`Self::set_slot`].
    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        const FIELD: &str = "series reference table";
        let pages = reader.varint32(FIELD)? as usize;
        let heads = reader.varint32(FIELD)? as usize;
        if pages > PAGES_MAX || heads > reader.rest().len() {
            return Err(Malformed(FIELD));
        }

        let mut table = Self { pages: Vec::new(), open: vec![None; heads] };
        table.pages.resize_with(pages, || None);
        for head in 0..heads {
            let number = reader.varint32(FIELD)?;
            let assigned = reader.varint32(FIELD)? as usize;
            if number as usize > pages || assigned > PAGE_REFS {
                return Err(Malformed(FIELD));
            }

            let Some(number) = number.checked_sub(1) else { continue };
            table.open[head] = Some(number);
            if assigned < PAGE_REFS {
                table.pages[number as usize] =
                    Some(Box::new(Page { assigned: assigned as u16, ..Page::new(head as u32) }));
            }
        }
        Ok(table)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_are_never_used_twice_and_belong_to_one_head() {
        let mut table = SeriesRefTable::default();
        let first: Vec<_> = (0..600).map(|slot| table.assign(0, Slot(slot)).unwrap()).collect();
        let other = table.assign(1, Slot(0)).unwrap();
        assert_eq!(table.resolve(0, first[7]), Some(Slot(7)));
        assert_eq!(table.resolve(1, first[7]), None);
        assert_eq!(table.resolve(0, other), None);
        for &series in &first {
            table.release(series);
        }
        let again = table.assign(0, Slot(3)).unwrap();
        assert!(!first.contains(&again) && again != other);
        assert_eq!(table.resolve(0, first[3]), None);
        assert_eq!(table.resolve(0, SeriesRef(u32::MAX)), None);
    }

    #[test]
    fn a_table_that_was_written_goes_on_where_it_was() {
        let mut table = SeriesRefTable::default();
        let refs: Vec<_> = (0..300).map(|slot| table.assign(0, Slot(slot)).unwrap()).collect();
        table.assign(2, Slot(9)).unwrap();
        for &series in &refs[..256] {
            table.release(series);
        }
        let mut bytes = Vec::new();
        table.encode(&mut bytes);
        let mut back = SeriesRefTable::decode(&mut Reader::new(&bytes)).unwrap();
        for (slot, &series) in refs[256..].iter().enumerate() {
            assert!(back.set_slot(0, series, Slot(slot as u32)));
        }
        assert!(!back.set_slot(1, refs[256], Slot(0)), "a page belongs to one head");
        assert!(!back.set_slot(0, SeriesRef(refs[299].0 + 1), Slot(0)), "not given out yet");
        assert_eq!(back.resolve(0, refs[0]), None);
        assert_eq!(back.resolve(0, refs[299]), Some(Slot(43)));
        assert_eq!(back.assign(0, Slot(1)), table.assign(0, Slot(1)));
        assert_eq!(back.assign(2, Slot(1)), table.assign(2, Slot(1)));
        assert_eq!(back.assign(1, Slot(1)), table.assign(1, Slot(1)));
    }
}
