//! Classification of HTML attributes by name, which determines the content type of their values.

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Attribute {
    #[default]
    Plain,
    Url,
    Srcset,
    Style,
    Script,
    /// The `type` attribute, which determines the content of a `<script>`.
    ScriptType,
}

const URLS: [&str; 18] = [
    "action",
    "archive",
    "background",
    "cite",
    "classid",
    "codebase",
    "data",
    "formaction",
    "href",
    "icon",
    "longdesc",
    "manifest",
    "poster",
    "profile",
    "src",
    "usemap",
    "xmlns",
    "url",
];
/// Attributes that change how a page behaves, so their names must not come from a template value.
const POWERFUL: [&str; 22] = [
    "accept-charset",
    "async",
    "challenge",
    "charset",
    "content",
    "crossorigin",
    "defer",
    "enctype",
    "form",
    "formenctype",
    "formmethod",
    "formnovalidate",
    "http-equiv",
    "keytype",
    "language",
    "method",
    "novalidate",
    "pattern",
    "rel",
    "sandbox",
    "type",
    "value",
];

impl Attribute {
    pub(super) fn named(name: &str) -> Self {
        let name = name.to_ascii_lowercase();
        let name = match (name.strip_prefix("data-"), name.split_once(':')) {
            (Some(rest), _) => rest,
            (None, Some(("xmlns", _))) => return Self::Url,
            (None, Some((_, rest))) => rest,
            (None, None) => &name,
        };
        match name {
            "style" => Self::Style,
            "srcset" => Self::Srcset,
            "srclang" | "srcdoc" => Self::Plain,
            name if URLS.contains(&name) => Self::Url,
            name if name.starts_with("on") => Self::Script,
            // A heuristic for custom attribute names.
            name if ["src", "uri", "url"].iter().any(|part| name.contains(part)) => Self::Url,
            _ => Self::Plain,
        }
    }
}

/// Returns whether a template value may be used as an attribute name.
pub(super) fn may_be_printed(name: &str) -> bool {
    Attribute::named(name) == Attribute::Plain
        && !POWERFUL.contains(&name)
        && name != "srcdoc"
        && !name.is_empty()
        && name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
}
