use super::prelude::*;

block! {
    pub struct Slack as "config.plain" {
        send_resolved [always]: bool,
        http_config: Option<HttpClientConfig>,
        api_url: Option<SecretUrl>,
        api_url_file: String,
        /// Sent to `app_url` as `Authorization: Bearer`, instead of `api_url`.
        app_token: Secret,
        app_token_file: String,
        app_url: Option<Url>,
        channel: String,
        username: String = r#"{{ template "slack.default.username" . }}"#,
        color: String = r#"{{ template "slack.default.color" . }}"#,
        title: String = r#"{{ template "slack.default.title" . }}"#,
        title_link: String = r#"{{ template "slack.default.titlelink" . }}"#,
        pretext: String = r#"{{ template "slack.default.pretext" . }}"#,
        text: String = r#"{{ template "slack.default.text" . }}"#,
        message_text: String,
        fields: Vec<SlackField>,
        short_fields [always]: bool,
        footer: String = r#"{{ template "slack.default.footer" . }}"#,
        fallback: String = r#"{{ template "slack.default.fallback" . }}"#,
        callback_id: String = r#"{{ template "slack.default.callbackid" . }}"#,
        icon_emoji: String = r#"{{ template "slack.default.iconemoji" . }}"#,
        icon_url: String = r#"{{ template "slack.default.iconurl" . }}"#,
        image_url: String,
        thumb_url: String,
        link_names [always]: bool,
        mrkdwn_in: Vec<String>,
        actions: Vec<SlackAction>,
        /// Whether to update the first message of a group instead of posting further messages.
        update_message [always]: bool,
        /// Whether further messages of a group are replies in the thread of the first.
        post_updates_to_thread: bool,
        /// The timeout of one attempt, or 0 for none.
        timeout [always]: GoDuration,
    }
}

block! {
    pub struct SlackField as "config.plain" {
        title: String,
        value: String,
        short: Option<bool>,
    }
}

block! {
    pub struct SlackAction as "config.plain" {
        kind as "type": String,
        text: String,
        url: String,
        style: String,
        name: String,
        value: String,
        confirm: Option<SlackConfirmation>,
    }
}

block! {
    pub struct SlackConfirmation as "config.plain" {
        text: String,
        title: String,
        ok_text: String,
        dismiss_text: String,
    }
}

impl Check for SlackField {
    fn check(&mut self) -> Result<(), String> {
        reject(self.title.is_empty(), "missing title in Slack field configuration")?;
        reject(self.value.is_empty(), "missing value in Slack field configuration")
    }
}

impl Check for SlackAction {
    fn check(&mut self) -> Result<(), String> {
        reject(self.kind.is_empty(), "missing type in Slack action configuration")?;
        reject(self.text.is_empty(), "missing text in Slack action configuration")?;
        reject(self.url.is_empty() && self.name.is_empty(), "missing name or url in Slack action configuration")?;
        if !self.url.is_empty() {
            // A link button sends no message back, so these fields do not apply.
            (self.name, self.value, self.confirm) = (String::new(), String::new(), None);
        }
        Ok(())
    }
}

impl Check for SlackConfirmation {
    fn check(&mut self) -> Result<(), String> {
        reject(self.text.is_empty(), "missing text in Slack confirmation configuration")
    }
}

/// The only URL whose response identifies the message, which updates and replies need.
const API: &str = "https://slack.com/api/chat.postMessage";

impl Slack {
    fn has_url(&self) -> bool {
        self.api_url.is_some() || !self.api_url_file.is_empty()
    }

    fn has_token(&self) -> bool {
        !self.app_token.is_empty() || !self.app_token_file.is_empty()
    }

    /// Checks that the URL in effect allows updates and replies, if they are wanted.
    fn check_api(&self) -> Result<(), String> {
        let key = match (self.update_message, self.post_updates_to_thread) {
            (true, _) => "update_message",
            (false, true) => "post_updates_to_thread",
            (false, false) => return Ok(()),
        };
        reject(!self.api_url_file.is_empty(), &format!("{key} can't be used with api_url_file"))?;

        let is_api = if self.has_token() {
            self.app_url.as_ref().is_some_and(|url| url.as_str() == API)
        } else {
            self.api_url.as_ref().is_some_and(|url| url.expose() == API)
        };
        reject(!is_api, &format!("{key} can only be used with bot tokens. api_url must be set to {API}"))
    }
}

impl Check for Slack {
    fn check(&mut self) -> Result<(), String> {
        reject_both(self.api_url.is_some(), &self.api_url_file, "api_url")?;
        reject_both(!self.app_token.is_empty(), &self.app_token_file, "app_token")?;
        reject(
            self.has_url() && self.has_token(),
            "at most one of api_url/api_url_file & app_token/app_token_file must be configured",
        )
    }
}

impl Inherit for Slack {
    fn inherit(&mut self, global: &Global) -> Result<(), String> {
        inherit_url(&mut self.app_url, &global.slack_app_url, "no global Slack App URL set")?;
        let has_authorization = self.http_config.as_ref().is_some_and(|http| http.authorization.is_some());
        if !has_authorization && !self.has_url() {
            let common = (&global.slack_app_token, &global.slack_app_token_file);
            inherit_pair((&mut self.app_token, &mut self.app_token_file), common);
        }
        if !self.has_token() {
            let common = (&global.slack_api_url, &global.slack_api_url_file);
            inherit_pair((&mut self.api_url, &mut self.api_url_file), common);
        }
        reject(!self.has_url() && !self.has_token(), "no Slack API URL nor App token set either inline or in a file")?;
        inherit_http(&mut self.http_config, global);
        let has_authorization = self.http_config.as_ref().is_some_and(|http| http.authorization.is_some());
        let text = "http authorization can't be set when using Slack App tokens";
        reject(self.has_token() && has_authorization, text)?;
        self.check_api()
    }
}
