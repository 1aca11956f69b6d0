//! The states that the reader of a page can be in: in its markup, its styles, its scripts and its addresses.

pub(super) const SPACES: [char; 5] = [' ', '\t', '\n', '\u{c}', '\r'];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum State {
    #[default]
    Text,
    /// Text in which no tags are, as in `<title>`.
    Rcdata,
    Comment,
    Tag,
    Name,
    AfterName,
    BeforeValue,
    Value,
    Url,
    Srcset,
    Css,
    /// In quotes, which may be an address.
    CssText(char),
    /// In `url(`, with quotes or without.
    CssUrl(Option<char>),
    CssComment,
    CssLineComment,
    Script,
    ScriptText(char),
    ScriptComment,
    ScriptLineComment,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum UrlPart {
    #[default]
    Start,
    Path,
    /// Or fragment.
    Query,
}

/// Those whose contents are no HTML.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Element {
    #[default]
    Other,
    Script,
    Style,
    Textarea,
    Title,
}

impl State {
    pub(super) fn is_comment(self) -> bool {
        matches!(
            self,
            Self::Comment | Self::CssComment | Self::CssLineComment | Self::ScriptComment | Self::ScriptLineComment
        )
    }

    pub(super) fn opening(self) -> &'static str {
        match self {
            Self::Comment => "<!--",
            Self::CssComment | Self::ScriptComment => "/*",
            _ => "//",
        }
    }

    pub(super) fn instead_of_comment(self, comment: &str) -> &'static str {
        match self {
            Self::ScriptComment if comment.contains(['\n', '\r', '\u{2028}', '\u{2029}']) => "\n",
            Self::CssComment | Self::ScriptComment => " ",
            _ => "",
        }
    }
}

impl Element {
    pub(super) fn named(name: &str) -> Self {
        match &*name.to_ascii_lowercase() {
            "script" => Self::Script,
            "style" => Self::Style,
            "textarea" => Self::Textarea,
            "title" => Self::Title,
            _ => Self::Other,
        }
    }

    pub(super) fn name(self) -> Option<&'static str> {
        match self {
            Self::Other => None,
            Self::Script => Some("script"),
            Self::Style => Some("style"),
            Self::Textarea => Some("textarea"),
            Self::Title => Some("title"),
        }
    }

    pub(super) fn contents(self) -> State {
        match self {
            Self::Other => State::Text,
            Self::Script => State::Script,
            Self::Style => State::Css,
            Self::Textarea | Self::Title => State::Rcdata,
        }
    }
}

impl UrlPart {
    pub(super) fn behind(self, text: &str) -> Self {
        match self {
            _ if text.contains(['?', '#']) => Self::Query,
            Self::Start if !text.trim_start_matches(SPACES).is_empty() => Self::Path,
            part => part,
        }
    }
}
