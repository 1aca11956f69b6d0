//! The context at a position in an HTML page, and its transitions as text is read.

use super::attribute::Attribute;
use super::state::{Element, SPACES, State, UrlPart};
use super::{css, entities, script, tag};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct HtmlContext {
    pub(super) state: State,
    /// The delimiter that ends the current attribute value.
    pub(super) end: End,
    pub(super) url: UrlPart,
    attribute: Attribute,
    element: Element,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum End {
    #[default]
    None,
    Quote(char),
    /// A space or the end of the tag, because the value is unquoted.
    Space,
}

impl HtmlContext {
    /// Returns whether this is inside a comment that is removed from the output. Comments in attributes are kept.
    pub(super) fn is_removed(&self) -> bool {
        self.state.is_comment() && self.end == End::None
    }

    /// Returns the context in which a value would appear. For example, a value after `=` starts an unquoted attribute
    /// value.
    pub(super) fn nudged(mut self) -> Self {
        match self.state {
            State::BeforeValue => (self.state, self.end) = (self.value_state(), End::Space),
            State::AfterName => self.state = State::Name,
            _ => {}
        }
        self
    }

    fn value_state(&self) -> State {
        match self.attribute {
            Attribute::Plain | Attribute::ScriptType => State::Value,
            Attribute::Url => State::Url,
            Attribute::Srcset => State::Srcset,
            Attribute::Style => State::Css,
            Attribute::Script => State::Script,
        }
    }

    /// Reads `text` up to the next context change. Returns the new context and the number of bytes read.
    pub(super) fn after(mut self, text: &str) -> (Self, usize) {
        let end = match self.end {
            End::None => return self.after_contents(text),
            End::Quote(quote) => text.find(quote),
            End::Space => text.find(|c| SPACES.contains(&c) || c == '>'),
        };

        let Some(end) = end else {
            let decoded = entities::decode(text);
            let mut rest = &*decoded;
            while !rest.is_empty() {
                let (next, read) = self.moved(rest);
                (self, rest) = (next, &rest[read..]);
            }
            return (self, text.len());
        };

        let is_data = self.attribute == Attribute::ScriptType && !tag::is_script(&text[..end]);
        let element = if is_data { Element::Other } else { self.element };
        let next = Self { state: State::Tag, element, ..Self::default() };
        (next, end + usize::from(self.end != End::Space))
    }

    /// Like `after`, outside attribute values. Content that is not HTML extends to the end tag of its element.
    fn after_contents(self, text: &str) -> (Self, usize) {
        let is_tag = matches!(self.state, State::Tag | State::Name | State::AfterName | State::BeforeValue);
        let end = self.element.name().filter(|_| !is_tag).and_then(|name| tag::end_of(text, name));
        match end {
            Some(0) => (Self::default(), 0),
            Some(end) => self.moved(&text[..end]),
            None => self.moved(text),
        }
    }

    /// Like `after`, for text that lies entirely within the current attribute or element.
    fn moved(mut self, text: &str) -> (Self, usize) {
        match self.state {
            State::Text => {
                return tag::open(text).map_or((self, text.len()), |(element, read)| match element {
                    Some(element) => (Self { state: State::Tag, element, ..Self::default() }, read),
                    None => (Self { state: State::Comment, ..Self::default() }, read),
                });
            }
            State::Comment => {
                return text.find("-->").map_or((self, text.len()), |at| (Self::default(), at + "-->".len()));
            }
            State::Tag | State::Name | State::AfterName | State::BeforeValue => return self.in_tag(text),
            State::Rcdata | State::Value => {}
            State::Url | State::Srcset => self.url = self.url.behind(text),
            State::Css | State::CssText(_) | State::CssUrl(_) | State::CssComment | State::CssLineComment => {
                let (state, url, read) = css::moved(self.state, self.url, text);
                (self.state, self.url) = (state, url);
                return (self, read);
            }
            State::Script | State::ScriptText(_) | State::ScriptComment | State::ScriptLineComment => {
                let (state, read) = script::moved(self.state, text);
                self.state = state;
                return (self, read);
            }
        }

        (self, text.len())
    }

    fn in_tag(mut self, text: &str) -> (Self, usize) {
        let rest = text.trim_start_matches(SPACES);
        let spaces = text.len() - rest.len();
        let Some(first) = rest.chars().next().filter(|_| self.state != State::Name) else {
            // A name continues until its delimiter, even across several pieces of text.
            let end = text.find(tag::ends_name).filter(|_| self.state == State::Name);
            self.state = if end.is_some() { State::AfterName } else { self.state };
            return (self, end.unwrap_or(text.len()));
        };

        let read = match (self.state, first) {
            (State::Tag, '>') => {
                self = Self { state: self.element.contents(), element: self.element, ..Self::default() };
                1
            }
            (State::Tag, _) => {
                let behind_first = &rest[first.len_utf8()..];
                let end = behind_first.find(tag::ends_name).map(|at| at + first.len_utf8());
                let name = &rest[..end.unwrap_or(rest.len())];
                self.attribute = match self.element {
                    Element::Script if name.eq_ignore_ascii_case("type") => Attribute::ScriptType,
                    _ => Attribute::named(name),
                };
                self.state = if end.is_some() { State::AfterName } else { State::Name };
                name.len()
            }
            (State::AfterName, '=') => {
                self.state = State::BeforeValue;
                1
            }
            (State::AfterName, _) => {
                self.state = State::Tag;
                0
            }
            (_, quote @ ('"' | '\'')) => {
                (self.state, self.end) = (self.value_state(), End::Quote(quote));
                1
            }
            _ => {
                (self.state, self.end) = (self.value_state(), End::Space);
                0
            }
        };

        (self, spaces + read)
    }
}
