//! DER as far as it takes to look into a certificate: TLS libraries check certificates and do not tell what is in them.

pub const SEQUENCE: u8 = 0x30;

/// Elements one after the other: tag and content. Ends at the first that is broken.
#[derive(Clone, Copy, Debug)]
pub struct Elements<'a>(pub &'a [u8]);

impl<'a> Elements<'a> {
    /// The content of the first element with a tag.
    pub fn find(mut self, tag: u8) -> Option<&'a [u8]> {
        Iterator::find(&mut self, |(found, _)| *found == tag).map(|(_, content)| content)
    }
}

impl<'a> Iterator for Elements<'a> {
    type Item = (u8, &'a [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        let (&[tag, first], rest) = self.0.split_first_chunk::<2>()?;
        // Up to 127 the length itself, else how many bytes it has.
        let (length, rest) = match first {
            0..=0x7f => (usize::from(first), rest),
            0x81..=0x84 => {
                let (length, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
                (length.iter().fold(0, |length, byte| length << 8 | usize::from(*byte)), rest)
            }
            _ => return None,
        };
        let (content, rest) = rest.split_at_checked(length)?;
        self.0 = rest;
        Some((tag, content))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_end_at_the_first_that_is_broken() {
        let bytes = [0x30, 2, 5, 6, 0x04, 0x81, 1, 7, 0x02, 9, 1];
        let found: Vec<_> = Elements(&bytes).collect();
        assert_eq!(found, [(SEQUENCE, &[5, 6][..]), (0x04, &[7][..])]);
        assert_eq!(Elements(&bytes).find(0x04), Some(&[7][..]));
        assert_eq!(Elements(&bytes).find(0x02), None);
    }
}
