//! The parser states of an HTML page, covering markup, CSS, scripts and URLs.

pub(super) const SPACES: [char; 5] = [' ', '\t', '\n', '\u{c}', '\r'];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum State {
    #[default]
    Text,
    /// Text that cannot contain tags, as in `<title>`.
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
    /// Inside a quoted CSS string, which may be a URL.
    CssText(char),
    /// Inside `url(`, with its quote character if there is one.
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
    /// The query or the fragment.
    Query,
}

/// The elements whose content is not HTML.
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
