use super::prelude::*;

block! {
    pub struct Mattermost as "mattermost.plain" {
        send_resolved [always]: bool = true,
        http_config: Option<HttpClientConfig>,
        webhook_url: Option<SecretUrl>,
        webhook_url_file: String,
        channel: String,
        username: String = r#"{{ template "mattermost.default.username" . }}"#,
        text: String = r#"{{ template "mattermost.default.text" . }}"#,
        fallback: String = r#"{{ template "mattermost.default.fallback" . }}"#,
        color: String = r#"{{ template "mattermost.default.color" . }}"#,
        pretext: String,
        author_name: String,
        author_link: String,
        author_icon: String,
        title: String = r#"{{ template "mattermost.default.title" . }}"#,
        title_link: String = r#"{{ template "mattermost.default.titlelink" . }}"#,
        fields: Vec<MattermostField>,
        thumb_url: String,
        footer: String,
        footer_icon: String,
        image_url: String,
        icon_url: String,
        icon_emoji: String,
        attachments: Vec<MattermostAttachment>,
        kind as "type": String,
        props: Option<MattermostProps>,
        priority: Option<MattermostPriority>,
    }
}

block! {
    pub struct MattermostField as "mattermost.plain" {
        title: String,
        value: String,
        short: Option<bool>,
    }
}

block! {
    pub struct MattermostAttachment as "mattermost.MattermostAttachment" {
        fallback: String,
        color: String,
        pretext: String,
        text: String,
        author_name: String,
        author_link: String,
        author_icon: String,
        title: String,
        title_link: String,
        fields: Vec<MattermostField>,
        thumb_url: String,
        footer: String,
        footer_icon: String,
        image_url: String,
    }
}

block! {
    pub struct MattermostProps as "mattermost.MattermostProps" {
        card: String,
    }
}

block! {
    pub struct MattermostPriority as "mattermost.MattermostPriority" {
        priority: String,
        requested_ack: bool,
        persistent_notifications: bool,
    }
}

impl Check for MattermostAttachment {}
impl Check for MattermostProps {}
impl Check for MattermostPriority {}

impl Check for MattermostField {
    fn check(&mut self) -> Result<(), String> {
        reject(self.title.is_empty(), "missing title in Mattermost field configuration")?;
        reject(self.value.is_empty(), "missing value in Mattermost field configuration")
    }
}

impl Check for Mattermost {
    fn check(&mut self) -> Result<(), String> {
        reject_both(self.webhook_url.is_some(), &self.webhook_url_file, "webhook_url")
    }
}

impl Inherit for Mattermost {
    fn inherit(&mut self, global: &Global) -> Result<(), String> {
        inherit_http(&mut self.http_config, global);
        let common = (&global.mattermost_webhook_url, &global.mattermost_webhook_url_file);
        inherit_pair((&mut self.webhook_url, &mut self.webhook_url_file), common);
        reject(
            self.webhook_url.is_none() && self.webhook_url_file.is_empty(),
            "missing webhook_url or webhook_url_file on mattermost_config",
        )
    }
}
