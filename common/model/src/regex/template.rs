//! Replacement templates by the rules of Go's `Regexp.Expand`.

/// Expands `$1`, `${1}`, `$name` and `${name}`. `$$` is a dollar sign. A group that does not exist or did not
/// participate in the match expands to nothing. A dollar sign that is not followed by a valid reference is kept.
pub(super) fn expand(template: &str, names: &[Option<String>], captures: &regex::Captures<'_>) -> String {
    let mut out = String::with_capacity(template.len());
    for_each_piece(template, names, captures, |piece| out.push_str(piece));
    out
}

/// Returns the length of what [`expand`] returns, without building it.
pub(super) fn expanded_len(template: &str, names: &[Option<String>], captures: &regex::Captures<'_>) -> usize {
    let mut len = 0;
    for_each_piece(template, names, captures, |piece| len += piece.len());
    len
}

fn for_each_piece(
    template: &str,
    names: &[Option<String>],
    captures: &regex::Captures<'_>,
    mut emit: impl FnMut(&str),
) {
    let mut rest = template;
    while let Some((text, after)) = rest.split_once('$') {
        emit(text);
        if let Some(after) = after.strip_prefix('$') {
            emit("$");
            rest = after;
        } else if let Some((reference, after)) = reference(after) {
            emit(resolve(reference, names, captures));
            rest = after;
        } else {
            emit("$");
            rest = after;
        }
    }
    emit(rest);
}

/// Parses a group name at the start of the text, either in braces or as long as possible. Returns the name and the
/// remaining text.
fn reference(text: &str) -> Option<(&str, &str)> {
    let (braced, text) = match text.strip_prefix('{') {
        Some(text) => (true, text),
        None => (false, text),
    };
    let end = text.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(text.len());
    let (name, rest) = text.split_at(end);
    let rest = if braced { rest.strip_prefix('}')? } else { rest };
    (!name.is_empty()).then_some((name, rest))
}

fn resolve<'t>(reference: &str, names: &[Option<String>], captures: &regex::Captures<'t>) -> &'t str {
    let group = |number: usize| captures.get(number).map(|group| group.as_str());
    let by_number = || {
        let plain = reference.bytes().all(|b| b.is_ascii_digit()) && (reference == "0" || !reference.starts_with('0'));
        plain.then(|| reference.parse().ok()).flatten()
    };
    match by_number() {
        Some(number) => group(number),
        // Several groups may share a name. The first one that participated in the match is used.
        None => (0..names.len()).filter(|&number| names[number].as_deref() == Some(reference)).find_map(group),
    }
    .unwrap_or_default()
}
