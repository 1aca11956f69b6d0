//! Scans strings and their escape sequences.

use super::{Lexer, Scanned};
use crate::token::TokenKind;

impl Lexer<'_> {
    /// Scans a string whose opening quote has already been consumed. Escapes are validated here and resolved in
    /// [`crate::literal`].
    pub(super) fn string(&mut self, quote: char) -> Scanned {
        let raw = quote == '`';
        loop {
            match self.advance() {
                None if raw => return Err("unterminated raw string".into()),
                None => return Err("unterminated quoted string".into()),
                Some('\n') if !raw => return Err("unterminated quoted string".into()),
                // Invalid UTF-8 was replaced by this character before the input reached the lexer.
                Some(char::REPLACEMENT_CHARACTER) => return Err("invalid UTF-8 rune".into()),
                Some('\\') if !raw => self.escape(quote)?,
                Some(c) if c == quote => return Ok(Some(TokenKind::String)),
                Some(_) => {}
            }
        }
    }

    /// Scans an escape sequence whose backslash has already been consumed.
    fn escape(&mut self, quote: char) -> Result<(), String> {
        let (digits, base, max) = match self.peek() {
            Some('a' | 'b' | 'f' | 'n' | 'r' | 't' | 'v' | '\\') => {
                self.advance();
                return Ok(());
            }
            Some(c) if c == quote => {
                self.advance();
                return Ok(());
            }
            Some('0'..='7') => (3, 8, 255),
            Some('x') => (2, 16, 255),
            Some('u') => (4, 16, u32::from(char::MAX)),
            Some('U') => (8, 16, u32::from(char::MAX)),
            None => return Err("escape sequence not terminated".into()),
            Some(c) => return Err(format!("unknown escape sequence {}", unicode_name(c))),
        };

        if base == 16 {
            self.advance();
        }

        let mut value: u32 = 0;
        for _ in 0..digits {
            let Some(c) = self.advance() else {
                return Err("escape sequence not terminated".into());
            };
            let Some(digit) = c.to_digit(base) else {
                return Err(format!("illegal character {} in escape sequence", unicode_name(c)));
            };
            value = value.wrapping_mul(base).wrapping_add(digit);
        }

        if value > max || (0xd800..0xe000).contains(&value) {
            return Err("escape sequence is an invalid Unicode code point".into());
        }
        Ok(())
    }
}

/// Formats a character like Go's `%#U`, for example `U+0078 'x'`.
fn unicode_name(c: char) -> String {
    if c.is_control() { format!("U+{:04X}", u32::from(c)) } else { format!("U+{:04X} '{c}'", u32::from(c)) }
}
