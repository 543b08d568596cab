//! Merging loses nothing.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};

use serde_json::json;

use super::file;
use super::merge::Access;
use super::text::{Text, entries};

const USERS_FILE: &str = "# my clusters:
kind: Config
current-context: work
clusters: # all of them
  # the office
  - name: work
    cluster: {server: 'https://work.example', certificate-authority: ../ca.crt, future: 1}
contexts: []
users:
- name: a/prod
  user:
    token: '0123'
    exec: {command: ./login, interactiveMode: Never}
";

fn access(uid: &str, generation: u32) -> Access {
    Access {
        name: "a/prod".into(),
        uid: uid.into(),
        cluster: json!({ "server": format!("https://{generation}.example") }),
        user: json!({ "client-key-data": format!("key{generation}") }),
    }
}

fn merged(source: &str, access: &Access) -> (Text, String) {
    let mut text = Text::parse(source.to_owned()).unwrap();
    let context = access.merge(&mut text, &[]).expect(source);
    (text, context)
}

#[test]
fn only_inserts_text() {
    let value = Text::parse(USERS_FILE.into()).unwrap().value;
    let windows = format!("\u{feff}{}", USERS_FILE.replace('\n', "\r\n"));
    let (compact, pretty) = (value.to_string(), format!("{value:#}"));
    for source in [
        USERS_FILE,
        &windows,
        &compact,
        &pretty,
        "kind: Config",
        "# empty\n",
        r#"{"kind": "Config"}"#,
    ] {
        let (text, context) = merged(source, &access("1", 1));
        assert_eq!(text.value["contexts"][0]["name"], context);
        let mut rest = text.source.chars();
        assert!(
            source
                .replace(" []", "")
                .chars()
                .all(|c| rest.any(|other| other == c)),
            "{}",
            text.source
        );
        assert!(
            !source.starts_with('{')
                || serde_json::from_str::<serde_json::Value>(&text.source).is_ok()
        );
    }
}

#[test]
fn refreshes_own_entries_and_avoids_other_names() {
    let (first, context) = merged(USERS_FILE, &access("1", 1));
    assert_eq!(context, "a/prod-2");
    let renamed = first.source.replace("a/prod-2", "mine");
    let (second, context) = merged(&renamed, &access("1", 2));
    assert_eq!(context, "mine");
    assert_eq!(
        second.source,
        renamed
            .replace("key1", "key2")
            .replace("1.example", "2.example")
    );
    let (other, context) = merged(&first.source, &access("2", 1));
    assert_eq!(
        (&*context, entries(&other.value, "user").count()),
        ("a/prod-3", 3)
    );
}

#[test]
fn keeps_overridden_server() {
    let (mut text, _) = merged("", &access("1", 1));
    text.replace(
        "/clusters/0/cluster/server",
        &json!("https://tunnel.example"),
    )
    .unwrap();
    assert_eq!(
        merged(&text.source, &access("1", 2)).0.source,
        text.source.replace("key1", "key2")
    );
}

#[test]
fn copies_no_exec_plugin() {
    let mut document = access("1", 1).document();
    document["users"][0]["user"]["exec"] = json!({ "command": "true" });
    let access = Access::parse(&document.to_string(), "a".into(), "1".into()).unwrap();
    assert_eq!(access.user["client-key-data"], "key1");
    assert!(access.user.get("exec").is_none());
}

#[test]
fn a_file_that_receives_a_key_becomes_private() {
    let mut keyless = access("2", 1);
    keyless.user = json!({ "exec": { "command": "login" } });
    for (access, mode) in [(access("1", 1), 0o600), (keyless, 0o644)] {
        let directory = tempfile::tempdir().unwrap();
        let files = [directory.path().join("config")];
        fs::write(&files[0], USERS_FILE).unwrap();
        fs::set_permissions(&files[0], fs::Permissions::from_mode(0o644)).unwrap();
        file::merge(&files, &access).unwrap();
        assert_eq!(files[0].metadata().unwrap().mode() & 0o777, mode);
    }
}

#[test]
fn respects_links_locks_and_other_files() {
    let directory = tempfile::tempdir().unwrap();
    let [real, link, other, lock] =
        ["new/real", "link", "other", "link.lock"].map(|name| directory.path().join(name));
    file::merge(std::slice::from_ref(&real), &access("1", 1)).unwrap();
    symlink(&real, &link).unwrap();
    fs::write(&other, "kind: Config").unwrap();
    let files = [other, link];
    assert_eq!(file::merge(&files, &access("1", 2)).unwrap().0, files[1]);
    assert_eq!(
        file::merge(&files, &access("2", 1)).unwrap(),
        (&*files[0], "a/prod-2".into())
    );
    fs::write(&lock, "").unwrap();
    assert!(file::merge(&files, &access("1", 3)).is_err() && lock.exists());
    assert!(fs::read_to_string(&real).unwrap().contains("key2"));
    assert_eq!(real.metadata().unwrap().mode() & 0o777, 0o600);
    for invalid in [
        "kind: Pod",
        "users: [",
        "users: 1",
        "users: []\n---\nusers: []",
    ] {
        fs::write(&files[0], invalid).unwrap();
        assert!(
            file::merge(&files[..1], &access("1", 1)).is_err(),
            "{invalid}"
        );
        assert_eq!(fs::read_to_string(&files[0]).unwrap(), invalid);
    }
}
