//! Numbers and durations.

use super::{Lexer, Scanned, State, is_alphanumeric};
use crate::token::TokenKind;

impl Lexer<'_> {
    /// Whether a number starts with `c`, which is read.
    pub(super) fn begins_number(&self, c: char) -> bool {
        c.is_ascii_digit() || (c == '.' && self.peek().is_some_and(|next| next.is_ascii_digit()))
    }

    /// A number or duration, the first character of which is read.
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

    /// What was read of the current word, for an error text.
    pub(super) fn quoted_word(&self) -> String {
        pharos_model::labels::quote(&self.input[self.start..self.pos])
    }

    /// Reads on from where [`Self::scan_number`] gave up, at a unit.
    fn scan_duration_rest(&mut self) -> bool {
        if !self.take_if(|c| "smhdwy".contains(c)) {
            return false;
        }
        // For `ms`. Units that do not exist, such as `hs`, are found when the duration is evaluated.
        self.take('s');
        while self.take_if(|c| c.is_ascii_digit()) {
            self.take_while(|c| c.is_ascii_digit());
            if !self.take_if(|c| "smhdw".contains(c)) {
                return false;
            }
            self.take('s');
        }
        // The character that spoils it shows in the error text.
        !self.take_if(is_alphanumeric)
    }

    /// Reads what looks like a number. `false` when it is none; then what was read shows in the error text.
    pub(super) fn scan_number(&mut self) -> bool {
        let begin = self.pos;
        let mut hexadecimal = false;
        // `0x` would be ambiguous in a series description, where `x` repeats.
        if !self.series && self.take('0') && self.take_if(|c| matches!(c, 'x' | 'X')) {
            self.take('_');
            hexadecimal = true;
        }
        let is_digit = move |c: char| if hexadecimal { c.is_ascii_hexdigit() } else { c.is_ascii_digit() };
        let is_exponent = |c: char| matches!(c, 'e' | 'E');
        let may_not_follow = |c: char| matches!(c, '.' | '_' | 'e' | 'E');
        self.take('.');
        self.take_if(is_digit);
        let (mut got_dot, mut got_exponent) = (false, false);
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
