//! The escapers for each HTML context.

use super::context::{End, HtmlContext};
use super::state::{State, UrlPart};
use super::{attribute, css, without_tags};
use crate::value::collection::ListKind;
use crate::value::{Safe, Value};
use crate::{builtin_functions as go, json};

/// Replaces a value that would be unsafe in its context. Go uses the same word, which is meant to be searched for.
const UNSAFE: &str = "ZgotmplZ";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Escaper {
    Text,
    Rcdata,
    /// A quoted attribute value.
    Value,
    /// An unquoted attribute value.
    BareValue,
    Name,
    Nothing,
    UrlScheme,
    Url,
    UrlPart,
    Srcset,
    CssValue,
    CssText,
    ScriptValue,
    ScriptText,
    Predefined(Predefined),
}

/// Template functions that escape their input themselves. Their escaping is not applied a second time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) enum Predefined {
    Html,
    Urlquery,
}

impl Predefined {
    pub(in super::super) fn named(name: &str) -> Option<Self> {
        match name {
            "html" => Some(Self::Html),
            "urlquery" => Some(Self::Urlquery),
            _ => None,
        }
    }

    /// Replaces the equivalent escaper in the list, or is inserted first if there is none.
    pub(super) fn put_among(self, escapers: &mut Vec<Escaper>) {
        let is_alike = |escaper: &Escaper| match self {
            Self::Html => matches!(escaper, Escaper::Text | Escaper::Rcdata | Escaper::Value),
            Self::Urlquery => matches!(escaper, Escaper::Url | Escaper::UrlPart),
        };
        match escapers.iter().position(is_alike) {
            Some(at) => escapers[at] = Escaper::Predefined(self),
            None => escapers.insert(0, Escaper::Predefined(self)),
        }
    }
}

impl Escaper {
    /// Returns the escapers for a context, in the order in which they apply.
    pub(super) fn at(context: &HtmlContext) -> Vec<Self> {
        let mut escapers = match context.state {
            State::Url | State::CssText(_) | State::CssUrl(_) => {
                let in_css_text = matches!(context.state, State::CssText(_));
                let escaper = if in_css_text { Self::CssText } else { Self::Url };
                match context.url {
                    UrlPart::Start => vec![Self::UrlScheme, escaper],
                    UrlPart::Path => vec![escaper],
                    UrlPart::Query => vec![Self::UrlPart],
                }
            }
            State::Srcset => vec![Self::Srcset],
            State::Text => vec![Self::Text],
            State::Rcdata => vec![Self::Rcdata],
            State::Css => vec![Self::CssValue],
            State::Script => vec![Self::ScriptValue],
            State::ScriptText(_) => vec![Self::ScriptText],
            State::Value | State::BeforeValue => Vec::new(),
            State::Tag | State::Name | State::AfterName => vec![Self::Name],
            _ => vec![Self::Nothing],
        };

        let needs_no_more = matches!(escapers.last(), Some(Self::CssText | Self::ScriptText | Self::Nothing));
        match context.end {
            End::Quote(_) if !needs_no_more => escapers.push(Self::Value),
            End::Space => escapers.push(Self::BareValue),
            _ => {}
        }
        escapers
    }

    pub(super) fn escape(self, value: &Value) -> String {
        let (text, safe) = match value {
            Value::Safe(safe, text) => (text.to_string(), Some(*safe)),
            Value::Missing => (String::new(), None),
            value => (value.to_string(), None),
        };
        let is_html = safe == Some(Safe::Html);

        match self {
            Self::Text if is_html => text,
            Self::Value | Self::BareValue if is_html => self.entities(&without_tags(&text), true),
            Self::Text | Self::Rcdata | Self::Value => self.entities(&text, is_html),
            Self::BareValue if text.is_empty() => UNSAFE.to_owned(),
            Self::BareValue => self.entities(&text, false),
            Self::Name => {
                let name = text.to_lowercase();
                if attribute::may_be_printed(&name) { name } else { UNSAFE.to_owned() }
            }
            Self::Nothing => String::new(),
            Self::UrlScheme if safe == Some(Safe::Url) || has_safe_scheme(&text) => text,
            Self::UrlScheme => format!("#{UNSAFE}"),
            Self::Url => url(&text, true),
            Self::UrlPart => url(&text, safe == Some(Safe::Url)),
            Self::Srcset if safe == Some(Safe::Url) => url(&text, true).replace(',', "%2c"),
            Self::Srcset => text.split(',').map(source).collect::<Vec<_>>().join(","),
            Self::CssValue => css_value(&text),
            Self::CssText => css_text(&text),
            Self::ScriptValue => script_value(value, &text),
            Self::ScriptText => script_text(&text),
            Self::Predefined(Predefined::Html) => go::escape_html(&text),
            Self::Predefined(Predefined::Urlquery) => go::query_escape(&text),
        }
    }

    /// Escapes special characters as entities. Text that is already HTML keeps its existing entities.
    fn entities(self, text: &str, is_html: bool) -> String {
        let is_bare = self == Self::BareValue;
        let mut out = String::with_capacity(text.len());
        for c in text.chars() {
            match c {
                '\0' if is_bare => out.push_str("&#xfffd;"),
                '\0' => out.push(char::REPLACEMENT_CHARACTER),
                '&' if !is_html => out.push_str("&amp;"),
                '<' => out.push_str("&lt;"),
                '>' => out.push_str("&gt;"),
                '"' | '\'' | '+' => out.push_str(&format!("&#{};", u32::from(c))),
                '\t'..='\r' | ' ' | '=' | '`' if is_bare => out.push_str(&format!("&#{};", u32::from(c))),
                '\u{fdd0}'..='\u{fdef}' | '\u{fff0}'..='\u{ffff}' if is_bare => {
                    out.push_str(&format!("&#x{:x};", u32::from(c)));
                }
                c => out.push(c),
            }
        }
        out
    }
}

/// Returns whether a URL is relative or has a scheme that cannot execute code.
fn has_safe_scheme(url: &str) -> bool {
    match url.split_once(':') {
        Some((scheme, _)) if !scheme.contains('/') => {
            ["http", "https", "mailto"].iter().any(|safe| scheme.eq_ignore_ascii_case(safe))
        }
        _ => true,
    }
}

/// Percent-encodes `text`. A whole URL keeps its reserved characters, whereas a URL component has them encoded too.
fn url(text: &str, is_whole: bool) -> String {
    let mut out = String::with_capacity(text.len());
    for (at, byte) in text.bytes().enumerate() {
        let is_escape =
            || text.as_bytes().get(at + 1..at + 3).is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit));
        let stays = match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => true,
            b'%' => is_whole && is_escape(),
            byte => is_whole && b"!#$&*+,/:;=?@[]".contains(&byte),
        };
        if stays { out.push(char::from(byte)) } else { out.push_str(&format!("%{byte:02x}")) }
    }
    out
}

/// Escapes one candidate of a `srcset`: a URL and its size descriptor.
fn source(text: &str) -> String {
    let spaces = text.len() - text.trim_start().len();
    let (address, rest) =
        text[spaces..].split_at(text[spaces..].find(char::is_whitespace).unwrap_or(text.len() - spaces));
    let is_plain = rest.chars().all(|c| c.is_ascii_alphanumeric() || c.is_ascii_whitespace());
    if !has_safe_scheme(address) || !is_plain {
        return format!("#{UNSAFE}");
    }
    format!("{}{}{rest}", &text[..spaces], url(address, true))
}

/// Filters a CSS value, allowing only harmless ones such as sizes, colors and keywords.
fn css_value(text: &str) -> String {
    let decoded = css::decode(text);
    let name: String = decoded.chars().filter(|c| c.is_ascii() && css::is_name(*c)).collect::<String>().to_lowercase();
    let is_harmful = decoded
        .contains(['\0', '"', '\'', '(', ')', '/', ';', '@', '[', '\\', ']', '`', '{', '}', '<', '>'])
        || decoded.contains("--")
        || name.contains("expression")
        || name.contains("mozbinding");
    if is_harmful { UNSAFE.to_owned() } else { decoded }
}

fn css_text(text: &str) -> String {
    let mut out = String::new();
    let mut rest = text.chars().peekable();
    while let Some(c) = rest.next() {
        match c {
            '\\' => out.push_str("\\\\"),
            '\0' | '\t' | '\n' | '\u{c}' | '\r' | '"' | '&' | '\'' | '(' | ')' | '+' | '/' | ':' | ';' | '<' | '>'
            | '{' | '}' => {
                out.push_str(&format!("\\{:x}", u32::from(c)));
                let runs_on = |next: &char| next.is_ascii_hexdigit() || next.is_ascii_whitespace();
                if rest.peek().is_none_or(runs_on) {
                    out.push(' ');
                }
            }
            c => out.push(c),
        }
    }
    out
}

fn script_value(value: &Value, text: &str) -> String {
    // Types that have a `String` method in Go are encoded as that string.
    let json = match value {
        Value::Set(_) | Value::Duration(_) | Value::Month(_) | Value::Weekday(_) | Value::Location(_) => {
            Ok(text.into())
        }
        Value::List(list) if list.kind == ListKind::Pairs => Ok(text.into()),
        value => json::of(value),
    };
    let written = match json {
        Ok(value) => json::written(&value),
        Err(error) => return format!(" /* {} */null ", error.replace("*/", "* /")),
    };
    let is_word = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric() || matches!(c, '$' | '_'));
    let pad = if is_word(written.chars().next()) || is_word(written.chars().next_back()) { " " } else { "" };
    format!("{pad}{written}{pad}")
}

fn script_text(text: &str) -> String {
    let mut out = String::new();
    for c in text.chars() {
        match c {
            '\t' => out.push_str("\\t"),
            '\n' => out.push_str("\\n"),
            '\u{c}' => out.push_str("\\f"),
            '\r' => out.push_str("\\r"),
            '/' => out.push_str("\\/"),
            '\\' => out.push_str("\\\\"),
            '\0'..' ' | '"' | '`' | '&' | '\'' | '+' | '<' | '>' | '\u{2028}' | '\u{2029}' => {
                out.push_str(&format!("\\u{:04x}", u32::from(c)));
            }
            c => out.push(c),
        }
    }
    out
}
