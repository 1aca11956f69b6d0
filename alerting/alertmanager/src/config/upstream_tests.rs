//! Compatibility tests with the Alertmanager's own configuration files. Files that it loads must load here, and files
//! that it rejects must be rejected for the same reason.
//!
//! `PHAROS_ALERTMANAGER` names a directory that has the files of Alertmanager 0.35 at their original paths.

use std::path::Path;

use super::Config;
use crate::matcher::Grammar;

/// Files that must be rejected, each with a part of the expected error. The first is a deliberate difference: the
/// Alertmanager accepts `foo` as a proxy URL, although no request could be sent through it.
const REJECTED: [(&str, &str); 25] = [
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
    ("conf.slack-both-file-and-url.yml", "at most one of slack_api_url & slack_api_url_file"),
    ("conf.slack-no-api-url-or-token.yml", "no Slack API URL nor App token set either inline or in a file"),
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
fn upstream_configurations_are_accepted_or_rejected_as_by_alertmanager() {
    let Some(folder) = pharos_test_skip::data_folder("PHAROS_ALERTMANAGER") else { return };
    let mut read = Vec::new();
    let mut wrong = Vec::new();
    for part in ["config/testdata", "cli/testdata", "doc/examples"] {
        for entry in std::fs::read_dir(folder.join(part)).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_name().unwrap().to_string_lossy().into_owned();
            if name.ends_with(".yml") {
                wrong.extend(problem(&path, &name));
                read.push(name);
            }
        }
    }
    assert!(read.len() > 45, "only {} files", read.len());
    for (name, _) in REJECTED {
        assert!(read.iter().any(|file| file == name), "{name} is listed, but the test data does not have it");
    }
    assert_eq!(wrong.join("\n"), "");
}

/// The test data has no files that contain Slack tokens, so these cases are our own.
#[test]
fn slack_tokens_exclude_other_credentials_and_are_required_for_updates() {
    let parse = |global: &str, slack: &str| {
        let receivers = format!("receivers: [{{name: chat, slack_configs: [{{channel: ops, {slack}}}]}}]");
        let text = format!("global: {{{global}}}\nroute: {{receiver: chat}}\n{receivers}\n");
        Config::parse(&text, Path::new("/"), Grammar::Either).map(drop).map_err(|error| error.to_string())
    };
    assert_eq!(parse("slack_app_token: example", ""), Ok(()));
    assert_eq!(parse("slack_app_token_file: /token", ""), Ok(()));
    for key in ["update_message: true", "post_updates_to_thread: true"] {
        assert_eq!(parse("slack_app_token: example", key), Ok(()));
        assert_eq!(parse("slack_api_url: 'https://slack.com/api/chat.postMessage'", key), Ok(()));
    }
    for (global, slack, expected) in [
        (
            "slack_app_token: example, slack_app_token_file: /token",
            "",
            "at most one of slack_app_token & slack_app_token_file",
        ),
        (
            "slack_app_token: example, slack_api_url: 'https://example.org/hook'",
            "",
            "at most one of slack_app_token/slack_app_token_file & slack_api_url/slack_api_url_file",
        ),
        (
            "",
            "api_url: 'https://example.org/hook', update_message: true",
            "update_message can only be used with bot tokens",
        ),
        (
            "slack_api_url: 'https://example.org/hook'",
            "post_updates_to_thread: true",
            "post_updates_to_thread can only be used with bot tokens",
        ),
        ("slack_api_url_file: /url", "update_message: true", "update_message can't be used with api_url_file"),
    ] {
        let error = parse(global, slack).expect_err(expected);
        assert!(error.contains(expected), "{error}");
    }
}
