//! Tests `validator notify test` and `config show` with alert receivers in the configuration's `[notify]` section.

use {
    std::{fs, net::Ipv4Addr, process::Command},
    tandem_lab::harness::StandIn,
};

#[test]
fn the_test_command_tries_each_receiver_of_the_configuration_and_shows_no_token() {
    let (folder, service) = (tempfile::tempdir().unwrap(), StandIn::start(Ipv4Addr::LOCALHOST.into()).unwrap());
    let run = |settings: &str, line: &str| {
        let file = folder.path().join("validator.toml");
        fs::write(&file, format!("[notify]\n{settings}")).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_validator"));
        let output = command.env_clear().args(line.split(' ')).arg("--config").arg(file).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(!text.contains("T0KEN"), "{text}");
        (output.status.code().unwrap(), text)
    };
    let url = service.url();
    let good = format!(
        "telegram-bot-token = '1:s3cr3t-T0KEN'\ntelegram-chat-id = -100\ntelegram-api-url = '{url}'\n\
         discord-webhook = '{url}/s3cr3t-T0KEN'\n"
    );
    let (status, text) = run(&good, "notify test");
    assert!(status == 0 && text.contains("ok    telegram") && text.contains("ok    discord"), "{text}");
    let received = service.take();
    assert!(received.len() == 2 && received[0].json["text"].as_str().unwrap().starts_with("TEST"), "{received:?}");

    let (status, text) =
        run(&format!("{good}slack-webhook = 'hooks.example/s3cr3t-T0KEN'"), "notify test --output json");
    assert!(
        status == 1 && text.contains("--slack-webhook does not give a valid") && service.take().len() == 2,
        "{text}"
    );
    assert_eq!(run("", "notify test").0, 2);
    assert!(run(&good, "config show").1.contains("--discord-webhook (hidden)"));
}
