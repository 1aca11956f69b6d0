//! Parsing of email address lists such as `Ops <ops@example.org>, "Doe, Jane" <jane@example.org>`.

/// A sender or recipient of an email.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Mailbox {
    /// The display name, which may be empty.
    pub(super) name: String,
    pub(super) address: String,
}

/// Parses an address list. Group names, comments and empty items are ignored.
pub(super) fn parse(text: &str) -> Result<Vec<Mailbox>, String> {
    let items = items(text)?;
    let written = items.iter().map(|item| item.trim()).filter(|item| !item.is_empty());
    let list: Vec<_> = written.map(mailbox).collect::<Result<_, _>>()?;
    if list.is_empty() { Err("no address".to_owned()) } else { Ok(list) }
}

/// Splits the list into items, removing comments and group names.
fn items(text: &str) -> Result<Vec<String>, String> {
    let mut items = Vec::new();
    let mut item = String::new();
    let mut is_quoted = false;
    let mut is_address = false;
    let mut comments = 0_u32;
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match c {
            '\\' if is_quoted || comments > 0 => {
                let escaped = chars.next().unwrap_or_default();
                if comments == 0 {
                    item.extend([c, escaped]);
                }
            }
            '"' if comments == 0 => {
                is_quoted = !is_quoted;
                item.push(c);
            }
            _ if is_quoted => item.push(c),
            '(' => comments += 1,
            ')' if comments > 0 => comments -= 1,
            _ if comments > 0 => {}
            ',' | ';' if !is_address => items.push(std::mem::take(&mut item)),
            // Drop the name of a group, as in `Team: a@example.org, b@example.org;`.
            ':' if !is_address => item.clear(),
            _ => {
                is_address = (is_address || c == '<') && c != '>';
                item.push(c);
            }
        }
    }

    if is_quoted || comments > 0 {
        return Err(format!("unclosed quote or comment in {text:?}"));
    }

    items.push(item);
    Ok(items)
}

fn mailbox(item: &str) -> Result<Mailbox, String> {
    let (name, address) = match item.strip_suffix('>').and_then(|item| item.rsplit_once('<')) {
        Some((name, address)) => (unquoted(name.trim()), address.trim()),
        None => (String::new(), item),
    };
    if is_address(address) {
        Ok(Mailbox { name, address: address.to_owned() })
    } else {
        Err(format!("{address:?} is not a valid email address"))
    }
}

fn unquoted(name: &str) -> String {
    let mut chars = name.chars();
    let mut text = String::new();
    while let Some(c) = chars.next() {
        match c {
            '"' => {}
            '\\' => text.extend(chars.next()),
            _ => text.push(c),
        }
    }
    text
}

/// Checks only the basic shape of an address, and rejects characters that could end an SMTP command early. The server
/// validates the rest.
fn is_address(text: &str) -> bool {
    let Some((local, domain)) = text.rsplit_once('@') else { return false };
    let is_quoted = local.len() > 2 && local.starts_with('"') && local.ends_with('"');
    let is_plain =
        |part: &str| !part.is_empty() && !part.contains(|c: char| c.is_whitespace() || "<>\"@\\".contains(c));
    (is_quoted || is_plain(local)) && is_plain(domain) && !text.contains(char::is_control)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_read_as_people_write_them() {
        for (text, read) in [
            ("ops@example.org", "ops@example.org"),
            ("a@example.org, b@example.org,", "a@example.org|b@example.org"),
            ("Jane Doe <jane@example.org>", "Jane Doe=jane@example.org"),
            (r#""Doe, \"J\"" <j@example.org>,k@example.org"#, r#"Doe, "J"=j@example.org|k@example.org"#),
            ("Jörg (at, work) <jörg@example.org>", "Jörg=jörg@example.org"),
            ("Team: a@example.org, B <b@example.org>;", "a@example.org|B=b@example.org"),
            ("<a@[IPv6:::1]>", "a@[IPv6:::1]"),
            (r#""a b"@example.org"#, r#""a b"@example.org"#),
        ] {
            let show =
                |it: Mailbox| if it.name.is_empty() { it.address } else { format!("{}={}", it.name, it.address) };
            let list = parse(text).unwrap_or_else(|error| panic!("{text}: {error}"));
            assert_eq!(list.into_iter().map(show).collect::<Vec<_>>().join("|"), read);
        }
    }

    #[test]
    fn invalid_addresses_are_rejected() {
        for text in [
            "",
            " , ",
            "ops",
            "@example.org",
            "ops@",
            "a b@example.org",
            "Jane jane@example.org",
            "a@example.org b@example.org",
            "a@example.org\r\nDATA",
            "<a@example.org> x",
            "<a@b@example.org>",
            "\"a\r\n\"@example.org",
            "\"a <a@example.org>",
            "a@example.org (x",
        ] {
            assert!(parse(text).is_err(), "{text:?}");
        }
    }
}
