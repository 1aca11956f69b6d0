//! The strict parser for one entry of a text format. It checks the order of tokens and rejects invalid combinations.
//!
//! The meaning of labels is left to [`super::series`]. All results are ranges in the body, so nothing is copied.

use std::ops::Range;

use pharos_config::label_limits::LabelLimits;
use pharos_model::{MetricType, TimestampMs};

use super::error::{ParseErrorKind, quote_bytes};
use super::lexer::{Dialect, Lexer};
use super::token::Token;
use super::value;

/// The positions of a label's name and value, excluding quotes and still escaped.
#[derive(Clone, Debug)]
pub(super) struct LabelSpan {
    pub name: Range<usize>,
    pub value: Range<usize>,
}

/// The labels of a series or exemplar. Labels beyond [`LabelLimits::CEILING`] are counted but not stored, because a
/// 5-byte label takes 32 bytes here.
#[derive(Debug, Default)]
pub(super) struct LabelSpans {
    pub spans: Vec<LabelSpan>,
    pub count: usize,
}

impl LabelSpans {
    fn clear(&mut self) {
        self.spans.clear();
        self.count = 0;
    }

    fn push(&mut self, span: LabelSpan) {
        self.count += 1;
        if LabelLimits::CEILING.allows_labels(self.count) {
            self.spans.push(span);
        }
    }
}

/// The kind of entry that [`Line::read`] found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Entry {
    Help,
    Type,
    Unit,
    Comment,
    Series,
}

/// The exemplar that follows a sample's value.
#[derive(Clone, Copy, Debug)]
pub(super) struct ExemplarValue {
    pub value: f64,
    pub ts: Option<TimestampMs>,
}

/// The parts of the last entry. Its kind determines which fields are set. The struct is reused between entries to keep
/// its buffers.
#[derive(Debug, Default)]
pub(super) struct Line {
    /// For metadata entries: the metric family, and in `text` the rest of the line.
    pub family: Range<usize>,
    pub text: Range<usize>,
    pub metric_type: MetricType,
    /// For series entries: the text up to the end of the labels. The following fields hold the parsed parts.
    pub series: Range<usize>,
    pub name: Option<Range<usize>>,
    pub labels: LabelSpans,
    pub value: f64,
    pub ts: Option<TimestampMs>,
    pub exemplar: Option<ExemplarValue>,
    pub exemplar_labels: LabelSpans,
    /// The start offset of the entry, for error messages.
    start: usize,
}

type Result<T> = std::result::Result<T, ParseErrorKind>;

impl Line {
    /// Reads the next entry. Returns `None` at the regular end of the body.
    pub(super) fn read(&mut self, lexer: &mut Lexer<'_>) -> Result<Option<Entry>> {
        loop {
            self.start = lexer.pos;
            let token = lexer.next();
            return match token {
                Token::Linebreak if lexer.dialect == Dialect::Text => continue,
                Token::Eof if lexer.dialect == Dialect::Text => Ok(None),
                Token::Eof => Err(ParseErrorKind::NoEof),
                Token::EofWord if lexer.next() == Token::Eof => Ok(None),
                Token::EofWord => Err(ParseErrorKind::DataAfterEof),
                Token::Help | Token::Type | Token::Unit => self.metadata(lexer, token).map(Some),
                Token::Comment => {
                    self.text = lexer.start..lexer.pos;
                    self.expect_linebreak(lexer, "linebreak expected after comment")?;
                    Ok(Some(Entry::Comment))
                }
                Token::BraceOpen | Token::MetricName => {
                    let next = self.series_after(lexer, token)?;
                    self.value_and_rest(lexer, next)?;
                    Ok(Some(Entry::Series))
                }
                _ => Err(lexer.unexpected("expected a valid start token", token, self.start)),
            };
        }
    }

    /// Reads only the name and labels of the series that starts at the lexer's position.
    pub(super) fn read_series(&mut self, lexer: &mut Lexer<'_>) -> Result<()> {
        let entry = lexer.pos;
        let first = lexer.next();
        self.read_series_after(lexer, first, entry).map(drop)
    }

    /// Like [`Self::read_series`], when the first token of the entry at `entry` has already been read. Returns the
    /// token after the series.
    pub(super) fn read_series_after(&mut self, lexer: &mut Lexer<'_>, first: Token, entry: usize) -> Result<Token> {
        self.start = entry;
        self.series_after(lexer, first)
    }

    fn expect_linebreak(&self, lexer: &mut Lexer<'_>, expected: &'static str) -> Result<()> {
        match lexer.next() {
            Token::Linebreak => Ok(()),
            token => Err(lexer.unexpected(expected, token, self.start)),
        }
    }

    /// Locates the family name and text of a metadata line whose keyword has been read.
    pub(super) fn read_metadata(&mut self, lexer: &mut Lexer<'_>, keyword: Token, entry: usize) -> Result<()> {
        self.start = entry;
        let token = lexer.next();
        if token != Token::MetricName {
            let expected = match keyword {
                Token::Help => "expected metric name after HELP",
                Token::Type => "expected metric name after TYPE",
                _ => "expected metric name after UNIT",
            };
            return Err(lexer.unexpected(expected, token, self.start));
        }

        self.family = unquoted(lexer);
        if lexer.next() != Token::Text {
            return Err(ParseErrorKind::NoText(keyword.as_str()));
        }

        // The text excludes the blank after the name and, in OpenMetrics, the newline.
        let end = lexer.pos - usize::from(lexer.dialect == Dialect::OpenMetrics);
        self.text = (lexer.start + 1).min(end)..end;
        Ok(())
    }

    /// Parses the type of a TYPE line, or checks that the text of a HELP line is valid UTF-8.
    pub(super) fn read_text(&mut self, lexer: &Lexer<'_>, keyword: Token) -> Result<()> {
        let bytes = &lexer.body()[self.text.clone()];
        let text = std::str::from_utf8(bytes).ok();
        match keyword {
            Token::Type => {
                let known = text.and_then(|word| metric_type(word, lexer.dialect));
                self.metric_type = known.ok_or_else(|| ParseErrorKind::MetricType(quote_bytes(bytes)))?;
            }
            Token::Help if text.is_none() => return Err(ParseErrorKind::HelpNotUtf8(quote_bytes(bytes))),
            _ => {}
        }
        Ok(())
    }

    fn metadata(&mut self, lexer: &mut Lexer<'_>, keyword: Token) -> Result<Entry> {
        self.read_metadata(lexer, keyword, self.start)?;
        self.read_text(lexer, keyword)?;
        let entry = match keyword {
            Token::Type => Entry::Type,
            Token::Help => Entry::Help,
            _ => {
                self.check_unit(lexer.body())?;
                Entry::Unit
            }
        };
        if lexer.dialect == Dialect::Text {
            self.expect_linebreak(lexer, "linebreak expected after metadata")?;
        }
        Ok(entry)
    }

    fn check_unit(&self, body: &[u8]) -> Result<()> {
        let family = &body[self.family.clone()];
        let unit = &body[self.text.clone()];
        if unit.is_empty() || is_unit_suffix(family, unit) {
            return Ok(());
        }
        Err(ParseErrorKind::Unit { unit: quote_bytes(unit), metric: quote_bytes(family) })
    }

    /// Parses the series whose first token was just read, and returns the token after it.
    fn series_after(&mut self, lexer: &mut Lexer<'_>, first: Token) -> Result<Token> {
        self.labels.clear();
        self.exemplar = None;
        let start = lexer.start;

        let next = if first == Token::BraceOpen {
            self.name = None;
            self.labels(lexer)?;
            self.series = start..lexer.pos;
            lexer.next()
        } else {
            self.name = Some(start..lexer.pos);
            self.series = start..lexer.pos;
            match lexer.next() {
                Token::BraceOpen => {
                    self.labels(lexer)?;
                    self.series = start..lexer.pos;
                    lexer.next()
                }
                token => token,
            }
        };

        match self.name {
            Some(_) => Ok(next),
            None => Err(ParseErrorKind::NameNotSet(lexer.excerpt(self.start, lexer.pos))),
        }
    }

    /// Parses the labels of a series, including the closing brace. A quoted string without a value is the metric name.
    fn labels(&mut self, lexer: &mut Lexer<'_>) -> Result<()> {
        let mut token = lexer.next();
        loop {
            let is_quoted = token == Token::QuotedString;
            match token {
                Token::BraceClose => return Ok(()),
                Token::LabelName | Token::QuotedString => {}
                _ => return Err(lexer.unexpected("expected label name", token, self.start)),
            }

            let name = unquoted(lexer);
            token = lexer.next();
            if is_quoted && matches!(token, Token::Comma | Token::BraceClose) {
                if self.name.is_some() {
                    return Err(ParseErrorKind::NameAlreadySet(lexer.excerpt(self.start, lexer.pos)));
                }
                self.name = Some(name);
                if token == Token::BraceClose {
                    return Ok(());
                }
                token = lexer.next();
                continue;
            }

            let value = label_value(lexer, token, self.start)?;
            self.labels.push(LabelSpan { name, value });
            token = after_label(lexer, self.start)?;
        }
    }

    pub(super) fn exemplar_labels(&mut self, lexer: &mut Lexer<'_>) -> Result<()> {
        self.exemplar_labels.clear();
        let mut token = lexer.next();
        loop {
            match token {
                Token::BraceClose => return Ok(()),
                Token::LabelName | Token::QuotedString => {}
                _ => return Err(lexer.unexpected("expected label name", token, self.start)),
            }
            let name = unquoted(lexer);
            token = lexer.next();
            if matches!(token, Token::Comma | Token::BraceClose) {
                return Err(lexer.unexpected("expected label name", token, self.start));
            }
            let value = label_value(lexer, token, self.start)?;
            self.exemplar_labels.push(LabelSpan { name, value });
            token = after_label(lexer, self.start)?;
        }
    }

    fn value_and_rest(&mut self, lexer: &mut Lexer<'_>, token: Token) -> Result<()> {
        if token != Token::Value {
            return Err(lexer.unexpected("expected value after metric", token, self.start));
        }
        self.value = self.float(lexer)?;
        self.ts = None;
        match lexer.dialect {
            Dialect::Text => self.text_timestamp(lexer),
            Dialect::OpenMetrics => self.openmetrics_timestamp(lexer),
        }
    }

    /// Parses the last token as a float, ignoring the leading space in OpenMetrics.
    pub(super) fn float(&self, lexer: &Lexer<'_>) -> Result<f64> {
        match lexer.dialect {
            Dialect::Text => self.float_of(lexer.token(), lexer),
            Dialect::OpenMetrics => self.float_of(&lexer.token()[1..], lexer),
        }
    }

    /// Parses `word`, a part of the last token, as a float.
    pub(super) fn float_of(&self, word: &[u8], lexer: &Lexer<'_>) -> Result<f64> {
        value::parse(word)
            .map_err(|reason| ParseErrorKind::Float { reason, line: lexer.excerpt(self.start, lexer.pos) })
    }

    /// Parses an optional timestamp in milliseconds, which consists only of digits.
    fn text_timestamp(&mut self, lexer: &mut Lexer<'_>) -> Result<()> {
        match lexer.next() {
            Token::Linebreak => Ok(()),
            Token::Timestamp => {
                let digits = lexer.token();
                let ts = std::str::from_utf8(digits).ok().and_then(|digits| digits.parse().ok());
                self.ts = Some(ts.ok_or_else(|| ParseErrorKind::TimestampRange {
                    text: quote_bytes(digits),
                    line: lexer.excerpt(self.start, lexer.pos),
                })?);
                self.expect_linebreak(lexer, "expected next entry after timestamp")
            }
            token => Err(lexer.unexpected("expected timestamp or new record", token, self.start)),
        }
    }

    /// Parses an optional timestamp in float seconds, followed by an optional exemplar.
    fn openmetrics_timestamp(&mut self, lexer: &mut Lexer<'_>) -> Result<()> {
        match lexer.next() {
            Token::Eof => Err(ParseErrorKind::NoEof),
            Token::Linebreak => Ok(()),
            Token::Comment => self.read_exemplar(lexer),
            Token::Timestamp => {
                self.ts = Some(milliseconds(self.float(lexer)?).map_err(ParseErrorKind::Timestamp)?);
                match lexer.next() {
                    Token::Linebreak => Ok(()),
                    Token::Comment => self.read_exemplar(lexer),
                    token => Err(lexer.unexpected("expected next entry after timestamp", token, self.start)),
                }
            }
            token => Err(lexer.unexpected("expected timestamp or exemplar", token, self.start)),
        }
    }

    fn read_exemplar(&mut self, lexer: &mut Lexer<'_>) -> Result<()> {
        self.exemplar_labels(lexer)?;
        let token = lexer.next();
        if token != Token::Value {
            return Err(lexer.unexpected("expected value after exemplar labels", token, self.start));
        }
        let value = self.float(lexer)?;

        let ts = match lexer.next() {
            Token::Eof => return Err(ParseErrorKind::NoEof),
            Token::Linebreak => None,
            Token::Timestamp => {
                let ts = milliseconds(self.float(lexer)?).map_err(ParseErrorKind::ExemplarTimestamp)?;
                self.expect_linebreak(lexer, "expected next entry after exemplar timestamp")?;
                Some(ts)
            }
            token => return Err(lexer.unexpected("expected timestamp or comment", token, self.start)),
        };

        self.exemplar = Some(ExemplarValue { value, ts });
        Ok(())
    }
}

/// Parses the `=` and the value of a label. `token` is the token after the label name.
fn label_value(lexer: &mut Lexer<'_>, token: Token, entry: usize) -> Result<Range<usize>> {
    if token != Token::Equal {
        return Err(lexer.unexpected("expected equal", token, entry));
    }
    let token = lexer.next();
    if token != Token::LabelValue {
        return Err(lexer.unexpected("expected label value", token, entry));
    }
    if std::str::from_utf8(lexer.token()).is_err() {
        return Err(ParseErrorKind::LabelValueNotUtf8(quote_bytes(lexer.token())));
    }
    Ok(lexer.start + 1..lexer.pos - 1)
}

/// Returns the first token of the next label, or the closing brace. The comma is optional in the text format.
fn after_label(lexer: &mut Lexer<'_>, entry: usize) -> Result<Token> {
    match lexer.next() {
        Token::Comma => Ok(lexer.next()),
        token if token == Token::BraceClose || lexer.dialect == Dialect::Text => Ok(token),
        token => Err(lexer.unexpected("expected comma or brace close", token, entry)),
    }
}

/// Returns the range of the last token, excluding its quotes.
fn unquoted(lexer: &Lexer<'_>) -> Range<usize> {
    let quotes = usize::from(lexer.token().first() == Some(&b'"'));
    lexer.start + quotes..lexer.pos - quotes
}

/// Converts seconds to milliseconds like Go's `int64(ts * 1000)`. For NaN and infinities, the error is the name of the
/// value.
pub(super) fn milliseconds(seconds: f64) -> std::result::Result<TimestampMs, &'static str> {
    match seconds {
        s if s.is_nan() => Err("NaN"),
        f64::INFINITY => Err("+Inf"),
        f64::NEG_INFINITY => Err("-Inf"),
        s => Ok((s * 1000.0) as TimestampMs),
    }
}

/// Returns whether `family` ends with an underscore followed by `unit`.
pub(super) fn is_unit_suffix(family: &[u8], unit: &[u8]) -> bool {
    family.strip_suffix(unit).is_some_and(|stem| stem.last() == Some(&b'_'))
}

/// Parses the type name of a TYPE line. Returns `None` if the dialect has no such type.
pub(super) fn metric_type(word: &str, dialect: Dialect) -> Option<MetricType> {
    let metric_type = MetricType::parse(word)?;
    let is_known = match dialect {
        Dialect::Text => ["counter", "gauge", "histogram", "summary", "untyped"].contains(&word),
        Dialect::OpenMetrics => word != "untyped",
    };
    is_known.then_some(metric_type)
}
