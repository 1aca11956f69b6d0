//! SMTP replies, and the extensions that a server offers.

use std::fmt;

use pharos_config::error::MASK;

/// Maximum number of characters of a reply that are quoted in an error.
const SHOWN_CHARS_MAX: usize = 300;

/// An SMTP reply. All its lines have the same code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::send) struct Reply {
    pub(super) code: u16,
    pub(super) lines: Vec<String>,
}

impl Reply {
    /// Adds a line and returns whether it was the last one. Returns `None` if the line is malformed or has a different
    /// code.
    pub(super) fn push(&mut self, line: &str) -> Option<bool> {
        let line = line.trim_end_matches(['\r', '\n']);
        let code = line.get(..3).filter(|code| code.bytes().all(|digit| digit.is_ascii_digit()))?.parse().ok()?;
        if !self.lines.is_empty() && self.code != code {
            return None;
        }
        let is_last = match line.as_bytes().get(3) {
            None | Some(b' ') => true,
            Some(b'-') => false,
            Some(_) => return None,
        };
        self.code = code;
        self.lines.push(line.get(4..).unwrap_or_default().to_owned());
        Some(is_last)
    }

    pub(super) fn is_positive(&self) -> bool {
        (200..400).contains(&self.code)
    }

    /// Returns whether the same command may succeed later, as after greylisting.
    pub(in crate::send) fn is_transient(&self) -> bool {
        (400..500).contains(&self.code)
    }

    /// Masks the last word of `command` in the reply. Some servers echo input that they do not understand, which may be
    /// a secret.
    pub(super) fn without(mut self, command: &str) -> Self {
        let secret = command.rsplit(' ').next().unwrap_or_default();
        if !secret.is_empty() {
            self.lines.iter_mut().for_each(|line| *line = line.replace(secret, MASK));
        }
        self
    }
}

impl fmt::Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.lines.join(" ");
        let shown: String = text.chars().filter(|c| !c.is_control()).take(SHOWN_CHARS_MAX).collect();
        write!(f, "{} {shown}", self.code)
    }
}

/// The extensions that a server lists in its reply to `EHLO`. The list is empty if the server only supports `HELO`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Extensions(Vec<String>);

impl Extensions {
    pub(super) fn of(reply: &Reply) -> Self {
        // The first line is the greeting.
        Self(reply.lines.iter().skip(1).cloned().collect())
    }

    /// Returns the parameters of an extension, if the server offers it.
    pub(super) fn get(&self, keyword: &str) -> Option<&str> {
        let mut extensions = self.0.iter().map(|line| line.split_once(' ').unwrap_or((line, "")));
        extensions.find(|(offered, _)| offered.eq_ignore_ascii_case(keyword)).map(|(_, words)| words)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(lines: &[&str]) -> Option<Reply> {
        let mut reply = Reply { code: 0, lines: Vec::new() };
        let (last, before) = lines.split_last().unwrap();
        for line in before {
            assert!(!reply.push(line)?, "{line} is the last line");
        }
        reply.push(last)?.then_some(reply)
    }

    #[test]
    fn replies_have_one_code_and_any_number_of_lines() {
        let reply = read(&["250-mx.example.org hello\r\n", "250-STARTTLS\r\n", "250 AUTH PLAIN LOGIN\r\n"]).unwrap();
        assert_eq!(reply.to_string(), "250 mx.example.org hello STARTTLS AUTH PLAIN LOGIN");
        let extensions = Extensions::of(&reply);
        assert_eq!((extensions.get("starttls"), extensions.get("AUTH")), (Some(""), Some("PLAIN LOGIN")));
        assert_eq!((extensions.get("SIZE"), extensions.get("mx.example.org")), (None, None));
        assert_eq!(read(&["220"]).unwrap().to_string(), "220 ");
        for wrong in [&["HTTP/1.1 400 Bad Request"][..], &["250-a", "251 b"], &["25"], &["250_"], &[""], &["é50 "]] {
            assert_eq!(read(wrong), None, "{wrong:?}");
        }
    }
}
