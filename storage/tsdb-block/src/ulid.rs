//! ULIDs, which are the names of blocks.

/// The digits of Crockford's base 32.
const DIGITS: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";

/// Returns a ULID: 26 digits that encode a 48-bit timestamp followed by 80 other bits, so that names sort by time.
pub fn ulid(time_ms: u64, others: [u8; 10]) -> String {
    let number =
        others.iter().fold(u128::from(time_ms & 0xffff_ffff_ffff), |number, byte| number << 8 | u128::from(*byte));
    let digit = |at: u32| char::from(DIGITS[(number >> (5 * at)) as usize & 31]);
    (0..26).rev().map(digit).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digits_are_crockfords() {
        assert_eq!(ulid(0, [0; 10]), "0".repeat(26));
        assert_eq!(ulid(u64::MAX, [0xff; 10]), format!("7{}", "Z".repeat(25)));
        // This is the example from the ULID specification.
        assert_eq!(&ulid(1_469_918_176_385, [0; 10])[..10], "01ARYZ6S41");
    }
}
