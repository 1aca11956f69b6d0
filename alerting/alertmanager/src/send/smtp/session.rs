//! An SMTP session over any stream. Input cannot end a command or the message early: line breaks in commands are
//! rejected, and the message is dot-stuffed.

use futures::FutureExt as _;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader};

use super::auth::{Credentials, Mechanism};
use super::reply::{Extensions, Reply};
use super::{Delivered, Envelope, SmtpError};

/// Maximum length of a reply line. Conforming servers send at most 512 bytes.
const LINE_BYTES_MAX: u64 = 4096;
const REPLY_LINES_MAX: usize = 100;
/// The reply code of an authentication challenge.
const CONTINUE: u16 = 334;

#[derive(Debug)]
pub(super) struct Session<S> {
    stream: BufReader<S>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Session<S> {
    /// Continues a session with a server that has already sent its greeting.
    pub(super) fn over(stream: S) -> Self {
        Self { stream: BufReader::new(stream) }
    }

    pub(super) async fn open(stream: S) -> Result<Self, SmtpError> {
        let mut session = Self::over(stream);
        accepted("connection", session.read_reply().await?)?;
        Ok(session)
    }

    pub(super) async fn hello(&mut self, name: &str) -> Result<Extensions, SmtpError> {
        let reply = self.request(&format!("EHLO {name}")).await?;
        if reply.is_positive() {
            return Ok(Extensions::of(&reply));
        }
        accepted("HELO", self.request(&format!("HELO {name}")).await?)?;
        Ok(Extensions::default())
    }

    /// Sends `STARTTLS` and returns the stream, ready for the TLS handshake.
    pub(super) async fn start_tls(mut self, extensions: &Extensions) -> Result<S, SmtpError> {
        if extensions.get("STARTTLS").is_none() {
            return Err(SmtpError::NoStartTls);
        }
        accepted("STARTTLS", self.request("STARTTLS").await?)?;
        // Data received before the handshake may have been injected, and would be mistaken for replies to later
        // commands.
        if !self.stream.buffer().is_empty() {
            return Err(SmtpError::NoSmtp);
        }
        Ok(self.stream.into_inner())
    }

    /// Authenticates, unless no username is configured or the server does not offer `AUTH`.
    pub(super) async fn log_in(
        &mut self,
        extensions: &Extensions,
        credentials: &Credentials,
        is_private: bool,
    ) -> Result<(), SmtpError> {
        let Some(offered) = extensions.get("AUTH").filter(|_| !credentials.username.is_empty()) else { return Ok(()) };
        let mechanism = Mechanism::choose(offered, credentials);
        let mechanism = mechanism.ok_or_else(|| SmtpError::NoMechanism(offered.to_owned()))?;
        if !mechanism.is_allowed(is_private) {
            return Err(SmtpError::NotEncrypted);
        }

        let mut client_line = mechanism.command(credentials);
        let mut reply = self.request(&client_line).await?;
        for number in 0.. {
            if reply.code != CONTINUE {
                break;
            }
            // A single `*` cancels the authentication.
            client_line =
                mechanism.response(number, &reply.lines.join(""), credentials).unwrap_or_else(|| "*".to_owned());
            reply = self.request(&client_line).await?;
        }

        if reply.is_positive() { Ok(()) } else { Err(SmtpError::Login(reply.without(&client_line))) }
    }

    /// Sends an email. `in_doubt` is true while the server may have the whole message but has not yet replied to it.
    pub(super) async fn deliver(
        &mut self,
        extensions: &Extensions,
        envelope: &Envelope,
        in_doubt: &mut bool,
    ) -> Result<Delivered, SmtpError> {
        let is_ascii = envelope.from.is_ascii() && envelope.to.iter().all(|to| to.is_ascii());
        let parameters = if is_ascii || extensions.get("SMTPUTF8").is_none() { "" } else { " SMTPUTF8" };
        accepted("MAIL", self.request(&format!("MAIL FROM:<{}>{parameters}", envelope.from)).await?)?;

        let mut rejected = Vec::new();
        for to in &envelope.to {
            let reply = self.request(&format!("RCPT TO:<{to}>")).await?;
            if reply.code == 421 {
                return Err(SmtpError::Rejected("RCPT", reply));
            }
            if !reply.is_positive() {
                rejected.push((to.clone(), reply));
            }
        }

        if rejected.len() == envelope.to.len() {
            // Report a transient failure if there is one, because it is the reason for a retry.
            let transient = rejected.iter().position(|(_, reply)| reply.is_transient());
            let (_, reply) = rejected.swap_remove(transient.unwrap_or(0));
            return Err(SmtpError::Rejected("RCPT", reply));
        }

        accepted("DATA", self.request("DATA").await?)?;
        self.stream.write_all(data(&envelope.text).as_bytes()).await?;
        self.stream.flush().await?;

        *in_doubt = true;
        let reply = self.request(".").await?;
        *in_doubt = false;
        accepted("DATA", reply)?;
        Ok(Delivered { rejected })
    }

    /// Sends `QUIT` without waiting, so that a timeout cannot discard the result of a completed delivery.
    pub(super) fn quit(mut self) {
        let _ = self.send_line("QUIT").now_or_never();
    }

    async fn request(&mut self, command: &str) -> Result<Reply, SmtpError> {
        self.send_line(command).await?;
        self.read_reply().await
    }

    async fn send_line(&mut self, command: &str) -> Result<(), SmtpError> {
        if command.contains(['\r', '\n']) {
            return Err(SmtpError::LineBreak);
        }
        self.stream.write_all(format!("{command}\r\n").as_bytes()).await?;
        Ok(self.stream.flush().await?)
    }

    async fn read_reply(&mut self) -> Result<Reply, SmtpError> {
        let mut reply = Reply { code: 0, lines: Vec::new() };
        while reply.lines.len() < REPLY_LINES_MAX {
            let mut line = Vec::new();
            (&mut self.stream).take(LINE_BYTES_MAX).read_until(b'\n', &mut line).await?;
            if line.is_empty() {
                return Err(SmtpError::Closed);
            }
            if !line.ends_with(b"\n") {
                break;
            }
            match reply.push(&String::from_utf8_lossy(&line)) {
                Some(true) => return Ok(reply),
                Some(false) => {}
                None => break,
            }
        }
        Err(SmtpError::NoSmtp)
    }
}

fn accepted(command: &'static str, reply: Reply) -> Result<(), SmtpError> {
    if reply.is_positive() { Ok(()) } else { Err(SmtpError::Rejected(command, reply)) }
}

/// Encodes a message for `DATA`. Leading dots are doubled, because a line with a single dot would end the message.
fn data(text: &str) -> String {
    let mut data = String::with_capacity(text.len() + text.len() / 64);
    for line in text.lines() {
        data.push_str(if line.starts_with('.') { "." } else { "" });
        data.push_str(line);
        data.push_str("\r\n");
    }
    data
}

#[cfg(test)]
mod tests {
    use super::data;

    #[test]
    fn dots_do_not_end_a_letter() {
        assert_eq!(data("a\r\n.\r\n..b\n\nc"), "a\r\n..\r\n...b\r\n\r\nc\r\n");
    }
}
