//! Scans numbers and durations.

use super::{Lexer, Scanned, State, is_alphanumeric};
use crate::token::TokenKind;

impl Lexer<'_> {
    /// Returns whether `c`, which has already been consumed, starts a number.
    pub(super) fn begins_number(&self, c: char) -> bool {
        c.is_ascii_digit() || (c == '.' && self.peek().is_some_and(|next| next.is_ascii_digit()))
    }

    /// Scans a number or duration. The first character has already been consumed.
    pub(super) fn number_or_duration(&mut self) -> Scanned {
        self.pos = self.start;
        if self.state == State::Duration {
            self.state = State::Statements;
        }
        if self.scan_number() {
            return Ok(Some(TokenKind::Number));
        }
        if self.scan_duration_rest() {
            return Ok(Some(TokenKind::Duration));
        }
        Err(format!("bad number or duration syntax: {}", self.quoted_word()))
    }

    /// Returns the consumed part of the current token in quotes, for an error message.
    pub(super) fn quoted_word(&self) -> String {
        pharos_model::labels::quote(&self.input[self.start..self.pos])
    }

    /// Scans the rest of a duration, starting at the unit at which [`Self::scan_number`] stopped.
    fn scan_duration_rest(&mut self) -> bool {
        if !self.take_if(|c| "smhdwy".contains(c)) {
            return false;
        }
        // Accept the `s` of `ms`. Invalid units such as `hs` are rejected when the duration is evaluated.
        self.take('s');
        while self.take_if(|c| c.is_ascii_digit()) {
            self.take_while(|c| c.is_ascii_digit());
            if !self.take_if(|c| "smhdw".contains(c)) {
                return false;
            }
            self.take('s');
        }
        // Consume the offending character, so that it appears in the error message.
        !self.take_if(is_alphanumeric)
    }

    /// Scans a number. Returns `false` if the input is not a number, in which case the consumed part appears in the
    /// error message.
    pub(super) fn scan_number(&mut self) -> bool {
        let begin = self.pos;
        let mut hexadecimal = false;
        // `0x` would be ambiguous in a series description, where `x` means repetition.
        if !self.series && self.take('0') && self.take_if(|c| matches!(c, 'x' | 'X')) {
            self.take('_');
            hexadecimal = true;
        }

        let is_digit = move |c: char| if hexadecimal { c.is_ascii_hexdigit() } else { c.is_ascii_digit() };
        let is_exponent = |c: char| matches!(c, 'e' | 'E');
        let may_not_follow = |c: char| matches!(c, '.' | '_' | 'e' | 'E');

        self.take('.');
        self.take_if(is_digit);
        let mut got_dot = false;
        let mut got_exponent = false;
        loop {
            match self.peek() {
                Some('.') => {
                    self.advance();
                    if got_dot || self.take_if(|c| matches!(c, '.' | '_')) || hexadecimal {
                        return false;
                    }
                    got_dot = true;
                }
                Some(c) if is_exponent(c) && got_exponent => {
                    self.advance();
                    return false;
                }
                Some(c) if is_exponent(c) && !hexadecimal => {
                    self.advance();
                    got_exponent = true;
                    self.take_if(|c| matches!(c, '+' | '-'));
                    if self.take_if(may_not_follow) || self.peek().is_none() {
                        return false;
                    }
                }
                Some('_') => {
                    self.advance();
                    if self.take_if(may_not_follow) || self.peek().is_none() {
                        return false;
                    }
                }
                Some(c) if is_digit(c) => self.take_while(is_digit),
                _ => break,
            }
        }

        if self.pos == begin {
            return false;
        }
        match self.peek() {
            Some('x') if self.series => true,
            Some(c) => !is_alphanumeric(c),
            None => true,
        }
    }
}
