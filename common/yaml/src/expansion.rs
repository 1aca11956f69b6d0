//! Bounds what untrusted YAML expands to. The limit on aliases counts values, and so allows thousands of copies of one
//! long string.

use std::collections::HashMap;

use serde_saphyr::granit_parser::{Event, StrInput};

use crate::tree::Reader;

/// Maximum nesting, including the nesting that aliases add.
const DEPTH_MAX: usize = 64;

#[derive(Clone, Copy, Default)]
struct Extent {
    bytes: usize,
    depth: usize,
}

/// Fails if `text` is invalid, or if it is too large or too deep once its aliases are replaced. It builds no tree.
pub fn check_expansion(text: &str, bytes_max: usize) -> Result<(), String> {
    let mut reader = Reader::new(text, StrInput::new(text));
    let mut anchors = HashMap::new();
    let mut enclosing = Vec::new();
    let mut current = Extent::default();
    loop {
        let (event, _) = reader.next().map_err(|it| format!("yaml: line {}: {}", it.position.0, it.message))?;
        let (extent, anchor) = match event {
            Event::StreamEnd { .. } => return Ok(()),
            Event::Scalar { value, anchor_id, .. } => (Extent { bytes: value.len(), depth: 0 }, anchor_id),
            Event::Alias { anchor_id, .. } => (anchors.get(&anchor_id).copied().unwrap_or_default(), 0),
            Event::SequenceStart { anchor_id, .. } | Event::MappingStart { anchor_id, .. } => {
                enclosing.push((std::mem::take(&mut current), anchor_id));
                continue;
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                let (parent, anchor) = enclosing.pop().unwrap_or_default();
                (std::mem::replace(&mut current, parent), anchor)
            }
            _ => continue,
        };

        anchors.insert(anchor, extent);
        current = Extent { bytes: current.bytes + extent.bytes + 1, depth: current.depth.max(extent.depth + 1) };

        if current.bytes > bytes_max {
            return Err(format!("yaml: the document expands to more than {bytes_max} bytes"));
        }
        if current.depth > DEPTH_MAX {
            return Err(format!("yaml: the document is nested more than {DEPTH_MAX} levels deep"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alias_counts_like_the_value_of_its_anchor() {
        let copies = |count: usize| format!("- &a [{}]\n{}", "x".repeat(100), "- *a\n".repeat(count));
        assert_eq!(check_expansion(&copies(8), 1000), Ok(()));
        assert!(check_expansion(&copies(9), 1000).unwrap_err().contains("1000 bytes"));
        let chain: Vec<_> = (0..DEPTH_MAX).map(|at| format!("- &a{} [*a{at}]\n", at + 1)).collect();
        assert!(check_expansion(&format!("- &a0 x\n{}", chain.concat()), 1 << 20).unwrap_err().contains("nested"));
    }
}
