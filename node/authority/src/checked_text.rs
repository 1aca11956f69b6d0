//! Encodes bytes as one word that people copy. A checksum tells a mistake in copying from a wrong secret.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ring::digest::{SHA256, digest};

const CHECKSUM_BYTES: usize = 4;

pub(crate) fn encode(prefix: &str, bytes: &[u8]) -> String {
    let hash = digest(&SHA256, bytes);
    let checked = [bytes, &hash.as_ref()[..CHECKSUM_BYTES]].concat();
    format!("{prefix}{}", BASE64_URL_SAFE_NO_PAD.encode(checked))
}

/// Returns `None` unless [`encode`] has produced the text with this prefix.
pub(crate) fn decode(prefix: &str, text: &str) -> Option<Vec<u8>> {
    let checked = BASE64_URL_SAFE_NO_PAD.decode(text.strip_prefix(prefix)?).ok()?;
    let (bytes, _) = checked.split_last_chunk::<CHECKSUM_BYTES>()?;
    (encode(prefix, bytes) == text).then(|| bytes.to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_or_changed_text_is_rejected() {
        let text = encode("kind-", b"some bytes");
        assert_eq!(decode("kind-", &text), Some(b"some bytes".to_vec()));

        for at in 0..text.len() {
            let other = if &text[at..=at] == "A" { "B" } else { "A" };
            assert_eq!(decode("kind-", &text[..at]), None);
            assert_eq!(decode("kind-", &format!("{}{other}{}", &text[..at], &text[at + 1..])), None);
        }
    }
}
