//! CRC-32 with the Castagnoli polynomial, computed eight bytes at a time.

const POLYNOMIAL: u32 = 0x82f6_3b78;

static TABLES: [[u32; 256]; 8] = tables();

const fn tables() -> [[u32; 256]; 8] {
    let mut tables = [[0; 256]; 8];
    let mut byte = 0;
    while byte < 256 {
        let (mut crc, mut bit) = (byte as u32, 0);
        while bit < 8 {
            crc = if crc & 1 == 1 { crc >> 1 ^ POLYNOMIAL } else { crc >> 1 };
            bit += 1;
        }
        tables[0][byte] = crc;
        byte += 1;
    }
    let mut table = 1;
    while table < 8 {
        let mut byte = 0;
        while byte < 256 {
            let before = tables[table - 1][byte];
            tables[table][byte] = before >> 8 ^ tables[0][(before & 255) as usize];
            byte += 1;
        }
        table += 1;
    }
    tables
}

/// An incremental checksum.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Crc32c(u32);

impl Crc32c {
    pub(crate) fn new() -> Self {
        Self(u32::MAX)
    }

    pub(crate) fn update(&mut self, bytes: &[u8]) {
        let mut words = bytes.chunks_exact(8);
        for word in &mut words {
            let word = u64::from_le_bytes(word.try_into().expect("pieces of eight")) ^ u64::from(self.0);
            let of = |at: usize| TABLES[7 - at][(word >> (8 * at) & 255) as usize];
            self.0 = (0..8).map(of).fold(0, |crc, part| crc ^ part);
        }
        for byte in words.remainder() {
            self.0 = self.0 >> 8 ^ TABLES[0][((self.0 ^ u32::from(*byte)) & 255) as usize];
        }
    }

    pub(crate) fn value(self) -> u32 {
        !self.0
    }
}

/// Returns the checksum of the bytes.
pub fn of(bytes: &[u8]) -> u32 {
    let mut crc = Crc32c::new();
    crc.update(bytes);
    crc.value()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_castagnolis() {
        assert_eq!(of(b"123456789"), 0xe306_9283);
        let text: Vec<u8> = (0..=255).collect();
        let mut pieces = Crc32c::new();
        text.chunks(13).for_each(|piece| pieces.update(piece));
        assert_eq!(pieces.value(), of(&text));
    }
}
