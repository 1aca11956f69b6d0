use std::collections::BTreeMap;

use pharos_model::labels::quote;

use super::prelude::*;
use crate::config::host_port::HostPort;
use crate::config::http::TlsConfig;

block! {
    /// An entry of `email_configs`.
    pub struct Email as "config.plain" {
        send_resolved [always]: bool,
        to: String,
        from: String,
        hello: String,
        smarthost: HostPort,
        auth_username: String,
        auth_password: Secret,
        auth_password_file: String,
        auth_secret: Secret,
        auth_secret_file: String,
        auth_identity: String,
        /// Header names are in Go's canonical form, such as `Reply-To`.
        headers: BTreeMap<String, String>,
        html: String = r#"{{ template "email.default.html" . }}"#,
        text: String,
        require_tls: Option<bool>,
        tls_config: Option<TlsConfig>,
        /// If unset, implicit TLS is used only on port 465.
        force_implicit_tls: Option<bool>,
        threading: Threading,
    }
}

block! {
    /// Settings that make mail clients show the emails of one alert group as a thread.
    pub struct Threading as "config.ThreadingConfig" {
        enabled: bool,
        /// `daily` or `none`.
        thread_by_date: String,
    }
}

impl Check for Threading {}

impl Check for Email {
    fn check(&mut self) -> Result<(), String> {
        reject(self.to.is_empty(), "missing to address in email config")?;

        let mut headers = BTreeMap::new();
        for (name, value) in std::mem::take(&mut self.headers) {
            let name = canonical(&name);
            if headers.insert(name.clone(), value).is_some() {
                return Err(format!("duplicate header {} in email config", quote(&name)));
            }
        }
        self.headers = headers;

        if !self.threading.enabled {
            return Ok(());
        }
        for name in ["References", "In-Reply-To"] {
            let text = format!("conflicting configuration: threading.enabled conflicts with custom {name} header");
            reject(self.headers.contains_key(name), &text)?;
        }
        let is_known = matches!(&*self.threading.thread_by_date, "none" | "daily");
        reject(!is_known, "threading.thread_by_date must be either 'none' or 'daily'")
    }
}

/// Returns a header name in Go's canonical form, such as `Reply-To`.
fn canonical(name: &str) -> String {
    let word = |word: &str| {
        let (first, rest) = word.split_at(word.chars().next().map_or(0, char::len_utf8));
        first.to_ascii_uppercase() + &rest.to_ascii_lowercase()
    };
    name.split('-').map(word).collect::<Vec<_>>().join("-")
}

impl Inherit for Email {
    fn inherit(&mut self, global: &Global) -> Result<(), String> {
        self.tls_config = self.tls_config.take().or_else(|| global.smtp_tls_config.clone());
        if self.smarthost.is_empty() {
            self.smarthost = global.smtp_smarthost.clone();
        }
        reject(self.smarthost.is_empty(), "no global SMTP smarthost set")?;
        inherit_text(&mut self.from, &global.smtp_from);
        reject(self.from.is_empty(), "no global SMTP from set")?;
        inherit_text(&mut self.hello, &global.smtp_hello);
        inherit_text(&mut self.auth_username, &global.smtp_auth_username);
        let common = (&global.smtp_auth_password, &global.smtp_auth_password_file);
        inherit_pair((&mut self.auth_password, &mut self.auth_password_file), common);
        let common = (&global.smtp_auth_secret, &global.smtp_auth_secret_file);
        inherit_pair((&mut self.auth_secret, &mut self.auth_secret_file), common);
        inherit_text(&mut self.auth_identity, &global.smtp_auth_identity);
        self.require_tls.get_or_insert(global.smtp_require_tls);
        self.force_implicit_tls = self.force_implicit_tls.or(global.smtp_force_implicit_tls);
        Ok(())
    }
}
