//! The tokenizer for the text format. It consumes bytes exactly like Prometheus' own parser, because the error messages
//! depend on the position.

use pharos_model::labels::quote;

/// The reason why parsing stopped.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Stop {
    /// The input is exhausted. This is an error unless it happens between lines.
    End,
    Error(String),
}

/// A tokenizer with one byte of lookahead.
pub(super) struct Tokens<'a> {
    rest: std::slice::Iter<'a, u8>,
    /// The current byte, which has been read but is not yet part of a token.
    pub(super) byte: u8,
}

impl<'a> Tokens<'a> {
    pub(super) fn new(text: &'a [u8]) -> Self {
        Self { rest: text.iter(), byte: 0 }
    }

    fn next(&mut self) -> Result<u8, Stop> {
        self.byte = *self.rest.next().ok_or(Stop::End)?;
        Ok(self.byte)
    }

    /// Advances to the next non-blank byte.
    pub(super) fn skip_blanks(&mut self) -> Result<(), Stop> {
        while is_blank(self.next()?) {}
        Ok(())
    }

    /// Like [`Self::skip_blanks`], but only if the current byte is a blank.
    pub(super) fn skip_blanks_from_here(&mut self) -> Result<(), Stop> {
        if is_blank(self.byte) { self.skip_blanks() } else { Ok(()) }
    }

    pub(super) fn skip_line(&mut self) -> Result<(), Stop> {
        while self.byte != b'\n' {
            self.next()?;
        }
        Ok(())
    }

    pub(super) fn until_white_space(&mut self) -> Result<String, Stop> {
        let mut token = Vec::new();
        while !is_blank(self.byte) && self.byte != b'\n' {
            token.push(self.byte);
            self.next()?;
        }
        Ok(text(token))
    }

    pub(super) fn help(&mut self) -> Result<String, Stop> {
        let mut token = Vec::new();
        while self.byte != b'\n' {
            let byte = if self.byte == b'\\' { self.escaped()? } else { self.byte };
            token.push(byte);
            self.next()?;
        }
        Ok(text(token))
    }

    /// Reads the rest of the line, dropping backslashes.
    pub(super) fn line(&mut self) -> Result<String, Stop> {
        let mut token = Vec::new();
        while self.byte != b'\n' {
            if self.byte != b'\\' {
                token.push(self.byte);
            }
            self.next()?;
        }
        Ok(text(token))
    }

    pub(super) fn metric_name(&mut self) -> Result<String, Stop> {
        self.name("metric name", |byte| byte == b':' || is_name_start(byte))
    }

    pub(super) fn label_name(&mut self) -> Result<String, Stop> {
        self.name("label name", is_name_start)
    }

    /// Reads a name. Returns an empty string if no name starts at the current byte.
    fn name(&mut self, what: &str, starts: impl Fn(u8) -> bool) -> Result<String, Stop> {
        let mut token = Vec::new();
        let mut is_quoted = false;
        if !starts(self.byte) {
            return Ok(String::new());
        }

        loop {
            match self.byte {
                b'"' => {
                    is_quoted = !is_quoted;
                    if !is_quoted {
                        self.next()?;
                        return Ok(text(token));
                    }
                }
                b'\n' => {
                    let name = quote(&text(token));
                    return Err(Stop::Error(format!("{what} {name} contains unescaped new-line")));
                }
                b'\\' => {
                    let byte = self.escaped()?;
                    token.push(byte);
                }
                byte => token.push(byte),
            }

            let byte = self.next()?;
            if !is_quoted && !starts(byte) && !byte.is_ascii_digit() {
                return Ok(text(token));
            }
        }
    }

    /// Reads up to the closing quote. The current byte is the opening quote.
    pub(super) fn label_value(&mut self) -> Result<Vec<u8>, Stop> {
        let mut token = Vec::new();
        loop {
            match self.next()? {
                b'"' => return Ok(token),
                b'\n' => {
                    let value = quote(&text(token));
                    return Err(Stop::Error(format!("label value {value} contains unescaped new-line")));
                }
                b'\\' => {
                    let byte = self.escaped()?;
                    token.push(byte);
                }
                byte => token.push(byte),
            }
        }
    }

    /// Decodes the escape sequence that starts with the backslash at the current byte.
    fn escaped(&mut self) -> Result<u8, Stop> {
        match self.next()? {
            b'n' => Ok(b'\n'),
            byte @ (b'\\' | b'"') => Ok(byte),
            other => Err(Stop::Error(format!("invalid escape sequence '\\{}'", char::from(other)))),
        }
    }
}

fn is_blank(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t')
}

fn is_name_start(byte: u8) -> bool {
    byte.is_ascii_alphabetic() || matches!(byte, b'_' | b'"')
}

fn text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes).unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned())
}
