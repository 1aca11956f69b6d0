//! Compatibility tests with the Alertmanager's own configuration files. Files that it loads must load here, and files
//! that it rejects must be rejected for the same reason.
//!
//! The files are read from the directory in `PHAROS_ALERTMANAGER`, or from Go's module cache, where
//! `go mod download github.com/prometheus/alertmanager@v0.34.0` puts them.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use super::Config;
use crate::matcher::Grammar;

const MODULE: &str = "github.com/prometheus/alertmanager@v0.34.0";

/// Files that must be rejected, each with a part of the expected error. The first is a deliberate difference: the
/// Alertmanager accepts `foo` as a proxy URL, although no request could be sent through it.
const REJECTED: [(&str, &str); 28] = [
    ("conf.http-config.good.yml", "line 11: parse URL: relative URL without a base"),
    ("conf.bad.yml", "cannot unmarshal !!str `BAD` into config.plain"),
    (
        "conf.mattermost-both-webhook-url-and-file.yml",
        "at most one of mattermost_webhook_url & mattermost_webhook_url_file",
    ),
    ("conf.mattermost-no-webhook-url.yml", "missing webhook_url or webhook_url_file on mattermost_config"),
    (
        "conf.mattermost-valid-receiver-both-webhook-url-and-file.yml",
        "at most one of mattermost_webhook_url & mattermost_webhook_url_file",
    ),
    ("conf.nil-match_re-route.yml", "invalid_label"),
    ("conf.nil-source_match_re-inhibition.yml", "invalid_source_label"),
    ("conf.nil-target_match_re-inhibition.yml", "invalid_target_label"),
    ("conf.opsgenie-both-file-and-apikey.yml", "at most one of opsgenie_api_key & opsgenie_api_key_file"),
    ("conf.opsgenie-default-apikey-old-team.yml", "field teams not found in type opsgenie.plain"),
    ("conf.opsgenie-no-apikey.yml", "no global OpsGenie API Key set either inline or in a file"),
    ("conf.rocketchat-both-token-and-tokenfile.yml", "at most one of rocketchat_token & rocketchat_token_file"),
    (
        "conf.rocketchat-both-tokenid-and-tokenidfile.yml",
        "at most one of rocketchat_token_id & rocketchat_token_id_file",
    ),
    ("conf.rocketchat-no-token.yml", "no global Rocketchat Token set either inline or in a file"),
    ("conf.slack-both-file-and-token.yml", "at most one of slack_app_token & slack_app_token_file"),
    ("conf.slack-both-file-and-url.yml", "at most one of slack_api_url & slack_api_url_file"),
    (
        "conf.slack-both-url-and-token.yml",
        "at most one of slack_app_token/slack_app_token_file & slack_api_url/slack_api_url_file",
    ),
    ("conf.slack-no-api-url-or-token.yml", "no Slack API URL nor App token set either inline or in a file"),
    ("conf.slack-update-message-and-webhook.yml", "update_message can only be used with bot tokens"),
    ("conf.smtp-both-password-and-file.yml", "at most one of smtp_auth_password & smtp_auth_password_file"),
    ("conf.sns-invalid.yml", "must provide either a Target ARN, Topic ARN, or Phone Number for SNS config"),
    ("conf.telegram-both-bot-token-and-file.yml", "at most one of telegram_bot_token & telegram_bot_token_file"),
    ("conf.telegram-no-bot-token.yml", "missing bot_token or bot_token_file on telegram_config"),
    (
        "conf.telegram-valid-receiver-both-bot-token-and-file.yml",
        "at most one of telegram_bot_token & telegram_bot_token_file",
    ),
    ("conf.victorops-both-file-and-apikey.yml", "at most one of victorops_api_key & victorops_api_key_file"),
    ("conf.victorops-no-apikey.yml", "no global VictorOps API Key set"),
    ("conf.wechat-both-file-and-secret.yml", "at most one of wechat_api_secret & wechat_api_secret_file"),
    ("conf.wechat-no-api-secret.yml", "no global Wechat Api Secret set either inline or in a file"),
];

fn folder() -> Option<PathBuf> {
    let set = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let cache = || {
        let of_path = set("GOPATH").or_else(|| Some(set("HOME")?.join("go"))).map(|path| path.join("pkg/mod"));
        Some(set("GOMODCACHE").or(of_path)?.join(MODULE))
    };
    set("PHAROS_ALERTMANAGER").or_else(cache).filter(|folder| folder.join("config/testdata").is_dir())
}

fn problem(path: &Path, name: &str) -> Option<String> {
    let text = std::fs::read_to_string(path).unwrap();
    let rejected = REJECTED.iter().find(|(rejected, _)| *rejected == name);
    match (Config::parse(&text, path.parent()?, Grammar::Either), rejected) {
        (Ok(_), Some(_)) => Some(format!("{name} loads")),
        (Err(error), None) => Some(format!("{name} is refused: {error}")),
        (Err(error), Some((_, part))) if !error.to_string().contains(part) => Some(format!("{name}: {error}")),
        (Err(_), Some(_)) => None,
        (Ok(config), None) => {
            let printed = config.to_yaml();
            let again = Config::parse(&printed, Path::new("/"), Grammar::Either);
            let is_same = again.as_ref().is_ok_and(|again| again.to_yaml() == printed);
            (!is_same).then(|| format!("{name}, printed: {:?}\n{printed}", again.map(|_| "other")))
        }
    }
}

#[test]
fn what_the_alertmanager_loads_loads_and_what_it_refuses_is_refused() {
    let Some(folder) = folder() else {
        let _ = writeln!(std::io::stderr(), "skipped: neither PHAROS_ALERTMANAGER nor Go's module cache has {MODULE}");
        return;
    };
    let (mut read, mut wrong) = (0, Vec::new());
    for part in ["config/testdata", "cli/testdata", "doc/examples"] {
        for entry in std::fs::read_dir(folder.join(part)).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_name().unwrap().to_string_lossy().into_owned();
            if name.ends_with(".yml") {
                read += 1;
                wrong.extend(problem(&path, &name));
            }
        }
    }
    assert!(read > 45, "only {read} files");
    assert_eq!(wrong.join("\n"), "");
}
