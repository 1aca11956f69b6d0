use super::prelude::*;

block! {
    pub struct Telegram as "telegram.plain" {
        send_resolved [always]: bool = true,
        http_config: Option<HttpClientConfig>,
        api_url: Option<Url>,
        bot_token: Secret,
        bot_token_file: String,
        chat_id: i64,
        chat_id_file: String,
        message_thread_id: i64,
        message: String = r#"{{ template "telegram.default.message" . }}"#,
        disable_notifications: bool,
        /// `Markdown`, `MarkdownV2`, `HTML`, or empty.
        parse_mode: String = "HTML",
        /// The timeout of one attempt, or 0 for none.
        timeout: GoDuration,
    }
}

impl Check for Telegram {
    fn check(&mut self) -> Result<(), String> {
        reject_both(!self.bot_token.is_empty(), &self.bot_token_file, "bot_token")?;
        reject(
            self.chat_id == 0 && self.chat_id_file.is_empty(),
            "missing chat_id or chat_id_file on telegram_config",
        )?;
        reject_both(self.chat_id != 0, &self.chat_id_file, "chat_id")?;
        reject(
            !matches!(&*self.parse_mode, "" | "Markdown" | "MarkdownV2" | "HTML"),
            "unknown parse_mode on telegram_config, must be Markdown, MarkdownV2, HTML or empty string",
        )
    }
}

impl Inherit for Telegram {
    fn inherit(&mut self, global: &Global) -> Result<(), String> {
        inherit_http(&mut self.http_config, global);
        self.api_url = self.api_url.take().or_else(|| global.telegram_api_url.clone());
        let common = (&global.telegram_bot_token, &global.telegram_bot_token_file);
        inherit_pair((&mut self.bot_token, &mut self.bot_token_file), common);
        reject(
            self.bot_token.is_empty() && self.bot_token_file.is_empty(),
            "missing bot_token or bot_token_file on telegram_config",
        )
    }
}
