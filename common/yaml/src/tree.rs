//! The tree of one YAML document. Anchored nodes are shared instead of copied, so a small input cannot become a large
//! tree.

use std::borrow::Cow;
use std::collections::HashMap;
use std::rc::Rc;

use serde_saphyr::granit_parser::{self, BorrowedInput, ErrorKind, Event, Parser, ScalarStyle, StrInput};

use crate::lenient_input::LenientInput;
use crate::scalar::{Scalar, Tag};
use crate::{Position, Problem};

/// Maximum number of nodes in a document. It is high because file discovery reads files with tens of thousands of
/// target groups.
const NODES_MAX: usize = 10_000_000;

#[derive(Debug)]
pub struct Node<'t> {
    pub position: Position,
    pub content: Content<'t>,
}

impl Node<'_> {
    pub(crate) fn is_null(&self) -> bool {
        matches!(&self.content, Content::Scalar(scalar) if scalar.is_null())
    }

    /// Returns the YAML tag of the node's type, such as `!!seq`, for error messages.
    pub(crate) fn tag(&self) -> Result<&'static str, String> {
        match &self.content {
            Content::Scalar(scalar) => Ok(scalar.value()?.tag()),
            Content::Sequence(_) => Ok("!!seq"),
            Content::Mapping(_) => Ok("!!map"),
        }
    }
}

#[derive(Debug)]
pub enum Content<'t> {
    Scalar(Scalar<'t>),
    Sequence(Vec<Edge<'t>>),
    Mapping(Vec<(Edge<'t>, Edge<'t>)>),
}

/// A reference to a node, either at its definition or through an alias.
#[derive(Clone, Debug)]
pub struct Edge<'t> {
    pub node: Rc<Node<'t>>,
    pub is_alias: bool,
}

/// Parses the first document of `text`. Also returns whether anything follows it, even if that is invalid.
pub fn first_document(text: &str) -> Result<(Option<Edge<'_>>, bool), Problem> {
    let mut reader = Reader::new(text, StrInput::new(text));
    let document = read_first(&mut reader);
    if reader.has_unseparated_comment {
        return read_first(&mut Reader::new(text, LenientInput(StrInput::new(text))));
    }
    document
}

/// Returns whether a value or a syntax error follows the first document of `text`. Empty documents do not count.
pub fn has_further_content(text: &str) -> bool {
    let mut reader = Reader::new(text, LenientInput(StrInput::new(text)));
    let mut is_past_first = false;
    loop {
        match reader.next() {
            Ok((Event::StreamEnd { .. }, _)) => return false,
            Ok((Event::DocumentEnd { .. }, _)) => is_past_first = true,
            Ok((Event::DocumentStart { .. }, _)) => {}
            Ok((Event::Scalar { value, style, tag, .. }, _))
                if scalar(value.clone(), style, tag.as_deref()).is_null() => {}
            Ok(_) if !is_past_first => {}
            _ => return is_past_first,
        }
    }
}

fn read_first<'t>(reader: &mut Reader<'t, impl BorrowedInput<'t>>) -> Result<(Option<Edge<'t>>, bool), Problem> {
    let root = loop {
        match reader.next()? {
            (Event::StreamEnd { .. }, _) => return Ok((None, false)),
            (Event::StreamStart { .. } | Event::DocumentStart { .. }, _) => {}
            (event, position) => break reader.node(event, position)?,
        }
    };
    loop {
        match reader.next() {
            Ok((Event::DocumentEnd { .. }, _)) => {}
            Ok((Event::StreamEnd { .. }, _)) => return Ok((Some(root), false)),
            Ok(_) | Err(_) => return Ok((Some(root), true)),
        }
    }
}

pub(crate) struct Reader<'t, I: BorrowedInput<'t>> {
    text: &'t str,
    events: Parser<'t, I>,
    anchors: HashMap<usize, Rc<Node<'t>>>,
    nodes: usize,
    has_unseparated_comment: bool,
}

impl<'t, I: BorrowedInput<'t>> Reader<'t, I> {
    pub(crate) fn new(text: &'t str, input: I) -> Self {
        let options = granit_parser::options! {
            emit_comments: false,
            // This matches the library that Prometheus uses.
            block_scalar_eof_without_line_feed: true,
        };
        let events = Parser::with_options(input, options);
        Self { text, events, anchors: HashMap::new(), nodes: 0, has_unseparated_comment: false }
    }

    pub(crate) fn next(&mut self) -> Result<(Event<'t>, Position), Problem> {
        let Some(next) = self.events.next() else { return Ok((Event::stream_end(), (0, 0))) };
        let position = |marker: &granit_parser::Marker| (marker.line(), marker.col() + 1);
        match next {
            Ok((event, span)) => {
                let is_block = matches!(
                    event,
                    Event::Scalar { style: ScalarStyle::Literal { .. } | ScalarStyle::Folded { .. }, .. }
                );
                let header = if is_block { block_header(self.text, &span.start) } else { None };
                Ok((event, header.unwrap_or(position(&span.start))))
            }
            Err(error) => {
                self.has_unseparated_comment = matches!(error.kind(), ErrorKind::CommentNotSeparated);
                Err(Problem { position: position(error.marker()), message: error.info() })
            }
        }
    }

    /// Parses the node that starts with `event`. The parser's own nesting limit bounds the recursion.
    fn node(&mut self, event: Event<'t>, position: Position) -> Result<Edge<'t>, Problem> {
        self.nodes += 1;
        let problem = |message: String| Err(Problem { position, message });
        if self.nodes > NODES_MAX {
            return problem(format!("the document has more than {NODES_MAX} values"));
        }

        let (content, anchor) = match event {
            Event::Scalar { value, style, anchor_id, tag, .. } => {
                (Content::Scalar(scalar(value, style, tag.as_deref())), anchor_id)
            }
            Event::SequenceStart { anchor_id, .. } => (Content::Sequence(self.sequence()?), anchor_id),
            Event::MappingStart { anchor_id, .. } => (Content::Mapping(self.mapping()?), anchor_id),
            Event::Alias { anchor_id, .. } => match self.anchors.get(&anchor_id) {
                Some(node) => return Ok(Edge { node: Rc::clone(node), is_alias: true }),
                None => return problem("the value of an anchor contains itself".to_owned()),
            },
            other => return problem(format!("unexpected {other:?}")),
        };

        let node = Rc::new(Node { position, content });
        if anchor != 0 {
            self.anchors.insert(anchor, Rc::clone(&node));
        }
        Ok(Edge { node, is_alias: false })
    }

    fn sequence(&mut self) -> Result<Vec<Edge<'t>>, Problem> {
        let mut items = Vec::new();
        loop {
            match self.next()? {
                (Event::SequenceEnd { .. }, _) => return Ok(items),
                (event, position) => items.push(self.node(event, position)?),
            }
        }
    }

    fn mapping(&mut self) -> Result<Vec<(Edge<'t>, Edge<'t>)>, Problem> {
        let mut pairs = Vec::new();
        loop {
            let key = match self.next()? {
                (Event::MappingEnd { .. }, _) => return Ok(pairs),
                (event, position) => self.node(event, position)?,
            };
            let (event, position) = self.next()?;
            pairs.push((key, self.node(event, position)?));
        }
    }
}

/// Returns the position of the `|` or `>` that starts a block scalar. The parser reports the position of its first
/// content line instead.
fn block_header(text: &str, content: &granit_parser::Marker) -> Option<Position> {
    let above = text.get(..content.byte_offset()?)?.rsplit('\n').enumerate().skip(1);
    let (up, line) = above.into_iter().find(|(_, line)| !line.trim().is_empty())?;
    let is_header = |at: usize| {
        let rest = line[at + 1..].trim_start_matches(|c: char| c.is_ascii_digit() || "+-".contains(c));
        rest.trim().is_empty() || (rest.starts_with([' ', '\t']) && rest.trim_start().starts_with('#'))
    };
    let (at, _) = line.match_indices(['|', '>']).find(|(at, _)| is_header(*at))?;
    Some((content.line().checked_sub(up)?, line[..at].chars().count() + 1))
}

fn scalar<'t>(text: Cow<'t, str>, style: ScalarStyle, tag: Option<&granit_parser::Tag>) -> Scalar<'t> {
    let named = tag.map(|tag| tag.suffix_in_namespace("tag:yaml.org,2002:"));
    let tag = match (&named, style) {
        (None, ScalarStyle::Plain { .. }) => Tag::None,
        (Some(Some(name)), _) => Tag::named(name),
        _ => Tag::Text,
    };
    Scalar { text, tag }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comment_may_follow_a_token_without_a_space() {
        let text = "- \"a\"#c\n- 'ä#'#c\n- b#c\n- |#c\n  d\n- [e]#c\n- {f: g}#c";
        let root = first_document(text).unwrap().0.unwrap();
        let Content::Sequence(items) = &root.node.content else { panic!("{root:?}") };
        let shown = |item: &Edge<'_>| match &item.node.content {
            Content::Scalar(scalar) => scalar.text.to_string(),
            _ => item.node.tag().unwrap().to_owned(),
        };
        assert_eq!(items.iter().map(shown).collect::<Vec<_>>(), ["a", "ä#", "b#c", "d\n", "!!seq", "!!map"]);
        assert_eq!(first_document("a: 'b'#c\nd: ]").unwrap_err().position.0, 2);
    }

    #[test]
    fn blocks_of_text_are_where_their_header_is() {
        for (text, position) in [
            ("- a: |\n    x\n", (1, 6)),
            ("- a: >-  # why | not\n\n\n    x\n", (1, 6)),
            ("- 'ä|': |2\n    x", (1, 9)),
            ("- a: x", (1, 6)),
        ] {
            let Content::Sequence(items) = &first_document(text).unwrap().0.unwrap().node.content else {
                panic!("{text}")
            };
            let Content::Mapping(pairs) = &items[0].node.content else { panic!("{text}") };
            assert_eq!(pairs[0].1.node.position, position, "{text}");
        }
    }
}
