use super::prelude::*;

block! {
    pub struct Rocketchat as "config.plain" {
        send_resolved [always]: bool,
        http_config: Option<HttpClientConfig>,
        api_url: Option<Url>,
        token_id: Option<Secret>,
        token_id_file: String,
        token: Option<Secret>,
        token_file: String,
        channel: String,
        color: String = r#"{{ if eq .Status "firing" }}red{{ else }}green{{ end }}"#,
        title: String = r#"{{ template "rocketchat.default.title" . }}"#,
        title_link: String = r#"{{ template "rocketchat.default.titlelink" . }}"#,
        text: String = r#"{{ template "rocketchat.default.text" . }}"#,
        /// The text beside the attachment, which desktop and push notifications show.
        message_text: String,
        fields: Vec<RocketchatField>,
        short_fields [always]: bool,
        emoji: String = r#"{{ template "rocketchat.default.emoji" . }}"#,
        icon_url: String = r#"{{ template "rocketchat.default.iconurl" . }}"#,
        image_url: String,
        thumb_url: String,
        link_names [always]: bool,
        actions: Vec<RocketchatAction>,
    }
}

block! {
    pub struct RocketchatField as "config.RocketchatAttachmentField" {
        short: Option<bool>,
        title: String,
        value: String,
    }
}

// The Alertmanager's type has no YAML tags, so its keys are the field names in lower case.
block! {
    pub struct RocketchatAction as "config.RocketchatAttachmentAction" {
        kind as "type": String,
        text: String,
        url: String,
        image_url as "imageurl": String,
        is_web_view as "iswebview": bool,
        webview_height_ratio as "webviewheightratio": String,
        msg: String,
        msg_in_chat_window as "msginchatwindow": bool,
        msg_processing_type as "msgprocessingtype": String,
    }
}

impl Check for RocketchatField {}
impl Check for RocketchatAction {}

impl Check for Rocketchat {
    fn check(&mut self) -> Result<(), String> {
        reject_both(self.token.is_some(), &self.token_file, "token")?;
        reject_both(self.token_id.is_some(), &self.token_id_file, "token_id")
    }
}

impl Inherit for Rocketchat {
    fn inherit(&mut self, global: &Global) -> Result<(), String> {
        inherit_http(&mut self.http_config, global);
        self.api_url = self.api_url.take().or_else(|| global.rocketchat_api_url.clone());
        let common = (&global.rocketchat_token_id, &global.rocketchat_token_id_file);
        inherit_pair((&mut self.token_id, &mut self.token_id_file), common);
        reject(
            self.token_id.is_none() && self.token_id_file.is_empty(),
            "no global Rocketchat TokenID set either inline or in a file",
        )?;
        let common = (&global.rocketchat_token, &global.rocketchat_token_file);
        inherit_pair((&mut self.token, &mut self.token_file), common);
        reject(
            self.token.is_none() && self.token_file.is_empty(),
            "no global Rocketchat Token set either inline or in a file",
        )
    }
}
