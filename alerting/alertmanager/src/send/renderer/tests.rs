use std::sync::Arc;

use super::*;
use crate::send::testing::{message, test_context};
use crate::template::Templates;

const BROKEN: &str = "a {{ template \"nowhere\" . }}";

/// Calls `check` with a renderer, and returns the number of templates that failed.
fn renderer(check: impl FnOnce(&Renderer<'_>)) -> usize {
    let message = message(1);
    let files = pharos_fs::InMemory::default();
    let renderer = Renderer::new(&message, Arc::new(Templates::default()).texts(&message), &files);
    check(&renderer);
    renderer.problems().len()
}

#[test]
fn a_template_that_fails_gives_the_default_text_and_the_reason() {
    let failed = renderer(|renderer| {
        let text = renderer.text(BROKEN, "{{ .Status }}!");
        assert!(text.starts_with("firing! (the template fails: "), "{text}");
        assert!(text.contains("nowhere"), "{text}");
        assert_eq!(renderer.name(BROKEN, "{{ .Status }}"), "firing", "there is no room for a reason");
        let alone = renderer.text(BROKEN, BROKEN);
        assert!(alone.starts_with("(the template fails: "), "{alone}");
    });
    assert_eq!(failed, 3);
}

#[test]
fn a_reason_is_text_in_html() {
    renderer(|renderer| {
        let text = renderer.html("{{ template \"<b>\" . }}", "");
        assert!(text.contains("&lt;b&gt;") && !text.contains("<b>"), "{text}");
    });
}

#[test]
fn the_rest_of_a_value_stays_when_a_part_fails() {
    let template = |text: &str| Value::Map(vec![("good".into(), "x".into()), ("bad".into(), text.into())]);
    let failed = renderer(|renderer| {
        let value = renderer.value(&Value::List(vec![template(BROKEN), template("z")]));
        assert_eq!((&value[0]["good"], &value[1]["bad"]), (&"x".into(), &"z".into()));
        assert!(value[0]["bad"].as_str().unwrap().starts_with("(the template fails: "), "{value}");
    });
    assert_eq!(failed, 1);
}

#[test]
fn a_secret_never_falls_back_and_its_template_is_not_revealed() {
    renderer(|renderer| {
        let send_result = renderer.secret_text("routing_key", "{{ template \"R1\" . }}", "").unwrap_err();
        assert_eq!(send_result, SendResult::rejected(FailureReason::Other, "the template in routing_key fails"));
        let send_result = renderer.secret_text("routing_key", "{{ .GroupLabels.team }}", "").unwrap_err();
        assert_eq!(send_result, SendResult::rejected(FailureReason::Other, "routing_key is empty"));
    });
}

#[tokio::test]
async fn a_template_that_fails_holds_back_no_notification_and_is_counted() {
    let test_context = test_context();
    let receiver = "discord_configs: [{webhook_url: 'https://discord.com/x', message: '{{ template \"nowhere\" . }}'}]";
    let sent = test_context.send_to(receiver, &message(1), &[(204, "")]).await;
    assert_eq!(sent.send_result, SendResult::accepted());
    let text = sent.bodies[0]["embeds"][0]["description"].as_str().unwrap();
    assert!(text.contains("a is down") && text.contains("(the template fails: "), "{text}");
    let families = test_context.registry.gather();
    let family = families.iter().find(|family| family.name() == "pharos_notification_template_failures_total");
    let counted: f64 = family.unwrap().get_metric().iter().map(|metric| metric.get_counter().get_value()).sum();
    assert_eq!(counted, 1.0);
}
