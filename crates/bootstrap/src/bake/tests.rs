use super::*;

#[test]
fn refuses_credentials_without_quoting_them() {
    let url = "https://user:hunter2@example.com";
    for settings in [
        json!({ "proxy": url }),
        json!({ "githubMirror": url }),
        json!({ "registryMirrors": [{ "registry": "quay.io", "endpoints": [url] }] }),
        json!({ "packageSources": format!("URIs: {url}") }),
    ] {
        let error = Sources::deserialize(settings)
            .unwrap()
            .validate()
            .unwrap_err();
        assert!(
            error.contains("credentials") && !error.contains("hunter2"),
            "{error}"
        );
    }
}

fn sources(settings: serde_json::Value) -> Sources {
    Sources::deserialize(settings).unwrap()
}

fn version() -> Version {
    "v1.39.1".parse().unwrap()
}

/// Runs commands in an empty directory, with the functions of the builder's script.
fn run(commands: &str) -> String {
    let (_, rest) = FILES[0].1.split_once("# begin STEP ADVICE").unwrap();
    let (functions, _) = rest.split_once("\nexec ").unwrap();
    let script = format!(
        r#"inputs=$(mktemp -d) && cd "$inputs" || exit
        log=log
        say() {{ echo "$1"; }}
        ({functions}
        {commands})
        cat contents; rm -r "$inputs""#
    );
    let output = std::process::Command::new("sh")
        .args(["-c", &script])
        .output();
    String::from_utf8(output.unwrap().stdout).unwrap()
}

#[test]
fn failures_name_the_next_step_and_no_password() {
    for (command, expected) in [
        ("cp /etc/passwd /dev/full", "raise nodeImages.disk.size"),
        ("cat user:hunter2@proxy", "withheld"),
    ] {
        let message = run(&format!(
            "has_proxy_secret=a; LC_ALL=C {command} 2>log; finish"
        ));
        assert!(
            message.contains(expected) && !message.contains("hunter2"),
            "{message}"
        );
    }
}

#[test]
fn settings_stay_text() {
    let text = "a'$(exit 1)\"`b`";
    let variables = Sources::default().variables(version(), &[text]);
    assert_eq!(run(&(variables + r#"printf %s "$optional_images""#)), text);
}

#[test]
fn refuses_malformed_packages_and_checksums() {
    let sum = format!("sha256:{}", "a".repeat(64));
    for (field, value) in [
        ("packages", json!(["--purge"])),
        ("packages", json!(["curl-"])),
        ("packages", json!(["a b"])),
        ("packages", json!(["lib*"])),
        ("packages", json!([""])),
        ("packages", json!(vec!["jq"; 65])),
        ("checksums", json!({ "cni": { "v1.9.1": sum } })),
        ("checksums", json!({ "runc": { "1.5.4": sum } })),
        ("checksums", json!({ "runc": { "v1.5.4": sum[7..] } })),
        ("checksums", json!({ "runc": { "v1.5.4": sum[..70] } })),
    ] {
        let error = sources(json!({ field: value })).validate().unwrap_err();
        assert!(error.starts_with(field), "{value}: {error}");
    }
    let valid =
        json!({ "packages": ["g++", "libssl1.1"], "checksums": { "kubelet": { "v1.36.3": sum } } });
    assert_eq!(sources(valid).validate(), Ok(()));
}

#[test]
fn a_pin_refuses_a_file_that_matches_its_published_checksum() {
    const EMPTY: &str = "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
    const SERVER: &str = r#"fetch() { : >"$2"; sha256sum </dev/null | cut -c -64 >checksum; }"#;
    let (url, other) = ("https://mirror.example.com", EMPTY.replace('e', "0"));
    let pin = |version: &str| json!({ "githubMirror": url, "checksums": { "kubelet": { version: other } } });
    for (settings, expected) in [
        (json!({}), "nodeImages.checksums.crictl"),
        (
            json!({ "checksums": { "crictl": { "v1.37.0": EMPTY } } }),
            "nodeImages.checksums.cniPlugins",
        ),
        (
            json!({ "versions": { "crictl": "v1.37.1", "cniPlugins": "v1.9.0" } }),
            "cniPlugins=https://github.com",
        ),
        (pin("v1.39.1"), "nodeImages.checksums.kubelet"),
        (pin("v1.39.0"), "cniPlugins=https://mirror"),
    ] {
        let downloads = sources(settings).download_commands(version());
        let output = run(&format!("set -e; {SERVER}; trap finish EXIT; {downloads}"));
        assert!(output.contains(expected), "{expected}: {output}");
    }
}

#[test]
fn lists_the_checksum_files_under_upstreams_paths() {
    let all = Sources::default().checksum_files(Some(version()));
    assert_eq!(
        all[2..],
        [
            "https://dl.k8s.io/release/v1.39.1/bin/linux/amd64/kubectl.sha256",
            "https://github.com/containerd/containerd/releases/download/v2.3.9/containerd-2.3.9-linux-amd64.tar.gz.sha256sum",
            "https://github.com/opencontainers/runc/releases/download/v1.5.4/runc.sha256sum",
            "https://github.com/kubernetes-sigs/cri-tools/releases/download/v1.37.0/crictl-v1.37.0-linux-amd64.tar.gz.sha256",
            "https://github.com/containernetworking/plugins/releases/download/v1.9.1/cni-plugins-linux-amd64-v1.9.1.tgz.sha256",
        ]
    );
    assert_eq!(
        Sources::default().checksum_files(None),
        [3, 4, 6].map(|index| &*all[index])
    );
}

#[test]
fn only_a_missing_package_that_the_site_lists_fails_the_bake() {
    for (packages, expected) in [
        ("", "notInstalled=nfs-common"),
        ("nfs-common", "Check nodeImages.packages"),
    ] {
        let output = run(&format!(
            "set -e; apt() {{ false; }}; trap finish EXIT; packages={packages}; add_packages"
        ));
        assert!(output.contains(expected), "{output}");
        assert_eq!(output.contains("failed"), !packages.is_empty(), "{output}");
    }
}
