//! Edits bootstrap user-data: adds an SSH user, unpins the MAC, and scrubs secrets after the first
//! boot.

use std::borrow::Cow;
use std::io::Read as _;

use flate2::read::GzDecoder;
use serde_json::{Value, json};

/// RFC 1952, section 2.3.1.
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
const MAX_DECOMPRESSED_BYTES: u64 = 16 << 20;
/// The cloud-config header, which may follow a template header.
const CLOUD_CONFIG: &str = "#cloud-config";
/// The API server's limit on the data of a Secret.
const MAX_SECRET_BYTES: usize = 1 << 20;
/// Removes the MAC from cloud-init's fallback network configuration, for netplan, networkd, NetworkManager
/// and sysconfig. Configuration from network data or from the image is left alone.
pub(crate) const UNPIN_MAC: &str = "grep -qs 'network configuration from fallback' /var/log/cloud-init.log && \
    sed -Ei '/^ *(match:|macaddress:|set-name:|MACAddress=|mac-address=|HWADDR=)/d; \
    s/^id=cloud-init (.*)/&\\ninterface-name=\\1/' \
    /etc/netplan/50-cloud-init.yaml /etc/systemd/network/10-cloud-init-* \
    /etc/NetworkManager/system-connections/cloud-init-* /etc/sysconfig/network-scripts/ifcfg-* \
    2>/dev/null || true";
const SSH_USER: &str = "capk";
/// A no-op both as YAML and as a script.
const EMPTY_USER_DATA: &str = "# keys and tokens were taken out after the first boot\n";
/// Keys that cloud-init reads on every boot: `PER_ALWAYS` modules, the module lists and log output.
/// Chef and Zypper are omitted because they hold credentials and are not needed after the join.
const PER_BOOT_KEYS: [&str; 16] = [
    "bootcmd",
    "cloud_config_modules",
    "cloud_final_modules",
    "cloud_init_modules",
    "create_hostname_file",
    "disable_ec2_metadata",
    "final_message",
    "fqdn",
    "growpart",
    "hostname",
    "manage_etc_hosts",
    "output",
    "prefer_fqdn_over_hostname",
    "preserve_hostname",
    "resize_rootfs",
    "updates",
];

/// A failure to edit user-data.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The data is not UTF-8.
    #[error("user-data is not UTF-8 text")]
    NoText,
    /// The data has a cloud-config header but does not parse.
    #[error("user-data starts with {CLOUD_CONFIG} but is not a YAML mapping: {0}")]
    NoCloudConfig(String),
}

/// The non-secret properties of user-data that planning depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Content {
    /// It is cloud-config, as opposed to Ignition, Talos configuration or a script.
    pub is_cloud_config: bool,
    /// [`scrubbed`] would not change it.
    pub is_scrubbed: bool,
}

impl Content {
    /// Inspects user-data.
    pub fn of(document: &[u8]) -> Self {
        Self {
            is_cloud_config: text(document).is_ok_and(|text| is_cloud_config(&text)),
            is_scrubbed: scrubbed(document).is_ok_and(|remaining| remaining == document),
        }
    }
}

/// Adds a boot command that makes the network configuration independent of the MAC.
///
/// cloud-init binds DHCP to the MAC of the first boot, and every new launcher Pod brings another MAC.
/// Config-drive network data needs the MAC or the exact interface name, and `updates.network.when: [boot]`
/// crashes the ConfigDrive datasource (seen with cloud-init 22.4).
///
/// User-data that is not parseable cloud-config is returned unchanged.
pub fn with_unpinned_mac(document: &[u8]) -> Vec<u8> {
    let command = json!([
        "cloud-init-per",
        "instance",
        "unpin-mac",
        "sh",
        "-c",
        UNPIN_MAC
    ]);
    let changed = || {
        let text = text(document).ok().filter(|text| is_cloud_config(text))?;
        let mut config = parse(&text).ok()?;
        match config.entry("bootcmd").or_insert(Value::Null) {
            Value::Array(commands) => commands.insert(0, command.clone()),
            empty @ Value::Null => *empty = json!([command]),
            _ => return None,
        }
        // Prefer editing the text: cloud-init reads YAML 1.1, so rewriting could change scalars such as 0644.
        let key = "\nbootcmd:\n";
        let (head, tail) = text
            .split_once(key)
            .unwrap_or((text.strip_suffix('\n').unwrap_or(&text), ""));
        let indent = &tail[..tail.len() - tail.trim_start_matches(' ').len()];
        let edited = format!("{head}{key}{indent}- {command}\n{tail}");
        if parse(&edited).is_ok_and(|read| read == config) {
            return Some(edited.into_bytes());
        }
        edit_cloud_config(document, |old| *old = config).ok()
    };
    // Gzipped user-data may exceed the Secret limit once decompressed.
    let fits = |changed: &Vec<u8>| changed.len() <= MAX_SECRET_BYTES;
    changed().filter(fits).unwrap_or_else(|| document.to_vec())
}

/// Adds an SSH user with this `authorized_keys` entry. Other formats (Ignition, Talos) are returned
/// unchanged.
///
/// # Errors
/// If the data is not text, or is invalid cloud-config.
pub fn with_user(document: &[u8], key: &str) -> Result<Vec<u8>, Error> {
    edit_cloud_config(document, |config| {
        let user = json!({
            "name": SSH_USER,
            "gecos": "CAPK User",
            "sudo": "ALL=(ALL) NOPASSWD:ALL",
            "groups": "users, admin",
            "ssh_authorized_keys": [key.trim()],
        });
        // Setting `users` would otherwise drop the image's default user.
        let mut users = match config.get("users") {
            Some(Value::Array(users)) => users.clone(),
            _ => vec![json!("default")],
        };
        users.retain(|user| user.get("name") != Some(&json!(SSH_USER)));
        users.push(user);
        config.insert("users".to_owned(), Value::Array(users));
    })
}

/// Removes all once-per-instance sections (files, users, passwords, commands), since any of them
/// may hold secrets. Per-boot sections are kept as they are.
///
/// Restarts are unaffected: KubeVirt's instance ID does not depend on the user-data, so cloud-init
/// never reruns those sections.
///
/// Other formats and binary data become a no-op document, because KubeVirt does not start a VM with
/// empty user-data.
///
/// # Errors
/// If the data is invalid cloud-config.
pub fn scrubbed(document: &[u8]) -> Result<Vec<u8>, Error> {
    let text = text(document).unwrap_or_default();
    if !is_cloud_config(&text) {
        let remaining = empty_ignition(&text).unwrap_or_else(|| EMPTY_USER_DATA.to_owned());
        return Ok(remaining.into_bytes());
    }
    edit_cloud_config(document, |config| {
        config.retain(|section, _| PER_BOOT_KEYS.contains(&section.as_str()));
    })
}

/// Returns a minimal Ignition config of the same version, if the text is Ignition.
fn empty_ignition(text: &str) -> Option<String> {
    let document: Value = serde_json::from_str(text).ok()?;
    let version = document.pointer("/ignition/version")?;
    Some(json!({ "ignition": { "version": version } }).to_string())
}

fn edit_cloud_config(
    document: &[u8],
    edit: impl FnOnce(&mut serde_json::Map<String, Value>),
) -> Result<Vec<u8>, Error> {
    let text = text(document)?;
    if !is_cloud_config(&text) {
        return Ok(document.to_vec());
    }
    let mut config = parse(&text)?;
    edit(&mut config);
    // Keep only the leading comments, which declare the format.
    let head: Vec<&str> = text
        .lines()
        .take_while(|line| line.starts_with('#'))
        .collect();
    let body = guestcluster_yaml::to_string(&config)
        .map_err(|error| Error::NoCloudConfig(error.to_string()))?;
    Ok(format!("{}\n{body}", head.join("\n")).into_bytes())
}

fn parse(text: &str) -> Result<serde_json::Map<String, Value>, Error> {
    match serde_saphyr::from_str_with_options(text, guestcluster_yaml::options()) {
        Ok(Value::Object(config)) => Ok(config),
        Ok(_) => Err(Error::NoCloudConfig("found a list or scalar".to_owned())),
        // The parser's message quotes lines, which may hold a CA key or a join token.
        Err(error) => {
            let line = error.location().map_or(1, |at| at.line());
            Err(Error::NoCloudConfig(format!("invalid YAML at line {line}")))
        }
    }
}

/// Decodes user-data, which may be gzipped.
fn text(document: &[u8]) -> Result<Cow<'_, str>, Error> {
    if !document.starts_with(&GZIP_MAGIC) {
        let text = std::str::from_utf8(document).map_err(|_| Error::NoText)?;
        return Ok(text.into());
    }
    let mut text = String::new();
    let mut unpacked = GzDecoder::new(document).take(MAX_DECOMPRESSED_BYTES);
    match unpacked.read_to_string(&mut text) {
        Ok(_) if unpacked.limit() > 0 => Ok(text.into()),
        _ => Err(Error::NoText),
    }
}

fn is_cloud_config(text: &str) -> bool {
    let mut head = text.lines().take_while(|line| line.starts_with('#'));
    head.any(|line| line.starts_with(CLOUD_CONFIG))
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::read::GzEncoder;

    use super::*;

    const DOCUMENT: &str = "## template: jinja\n#cloud-config\n\nwrite_files:\n\
        -   path: /etc/kubernetes/pki/ca.key\n    permissions: '0600'\n    content: |\n      secret\n\
        -   path: /run/kubeadm/kubeadm-join-config.yaml\n    content: |\n      token: abcdef\n\
        -   path: /etc/rancher/rke2/config.yaml\n    content: |\n      token: abcdef\n\
        -   path: /etc/motd\n    content: |\n      {{ ds.meta_data.hostname }}\n\
        runcmd:\n  - 'kubeadm join --config /run/kubeadm/kubeadm-join-config.yaml && echo success'\n";

    fn parsed(document: &[u8]) -> Value {
        serde_saphyr::from_str(std::str::from_utf8(document).unwrap()).unwrap()
    }

    fn gzip(text: &str) -> Vec<u8> {
        let mut gzip = Vec::new();
        let mut encoder = GzEncoder::new(text.as_bytes(), Compression::default());
        encoder.read_to_end(&mut gzip).unwrap();
        gzip
    }

    #[test]
    fn accepts_gzip_and_duplicate_keys() {
        let document = format!("{DOCUMENT}timezone: UTC\ntimezone: CET\nfqdn: a\nfqdn: b\n");
        for given in [document.clone().into_bytes(), gzip(&document)] {
            assert_eq!(parsed(&scrubbed(&given).unwrap()), json!({ "fqdn": "b" }));
            let changed = with_user(&given, "ssh-ed25519 AAAA me").unwrap();
            assert_eq!(parsed(&changed)["users"].as_array().unwrap().len(), 2);
        }
    }

    #[test]
    fn scrubs_binary_data_entirely() {
        let bomb = gzip(&"#cloud-config\n".repeat(2 << 20));
        for document in [&[0xff, 0xfe][..], &GZIP_MAGIC, &bomb] {
            assert_eq!(scrubbed(document).unwrap(), EMPTY_USER_DATA.as_bytes());
            assert_eq!(with_user(document, "me"), Err(Error::NoText));
        }
    }

    #[test]
    fn scrub_keeps_only_per_boot_keys() {
        let rest = "users: [{name: ops, passwd: secret}]\nchpasswd: {list: 'root:secret'}\n\
            password: secret\nbootcmd: [modprobe vhost]\nmanage_etc_hosts: true\n";
        let document = format!("{DOCUMENT}{rest}");
        let bare = scrubbed(document.as_bytes()).unwrap();
        let text = std::str::from_utf8(&bare).unwrap();
        assert!(text.starts_with("## template: jinja\n#cloud-config\n"));
        let expected = json!({ "bootcmd": ["modprobe vhost"], "manage_etc_hosts": true });
        assert_eq!(parsed(&bare), expected, "{text}");
        assert_eq!(scrubbed(&bare).unwrap(), bare, "scrubbing is idempotent");
    }

    /// KubeVirt needs non-empty data, and cloud-init needs a mapping.
    #[test]
    fn fully_scrubbed_data_is_valid_cloud_config() {
        let bare = scrubbed(b"#cloud-config\nruncmd: [kubeadm join --token secret]\n").unwrap();
        assert_eq!(bare, b"#cloud-config\n{}\n");
    }

    #[test]
    fn keeps_existing_users() {
        let users = |document: &str| {
            let changed = with_user(document.as_bytes(), "ssh-ed25519 AAAA me\n").unwrap();
            parsed(&changed)["users"].clone()
        };
        let own = users(DOCUMENT);
        assert_eq!(own[0], "default");
        assert_eq!(own[1]["name"], SSH_USER);
        assert_eq!(
            own[1]["ssh_authorized_keys"],
            json!(["ssh-ed25519 AAAA me"])
        );
        let merged = users("#cloud-config\nusers:\n- name: capk\n- name: ops\n");
        assert_eq!(
            (&merged[0]["name"], &merged[1]["name"]),
            (&json!("ops"), &json!(SSH_USER))
        );
    }

    #[test]
    fn other_formats_are_unedited_until_scrubbed() {
        let ignition = br#"{"ignition":{"version":"3.4.0"},"storage":{"files":["secret"]}}"#;
        assert_eq!(with_user(ignition, "key").unwrap(), ignition);
        let nothing = br#"{"ignition":{"version":"3.4.0"}}"#;
        assert_eq!(scrubbed(ignition).unwrap(), nothing);
        // Talos, and the empty data that an earlier release left.
        for document in ["version: v1alpha1\nmachine:\n  token: secret\n", ""] {
            assert_eq!(
                scrubbed(document.as_bytes()).unwrap(),
                EMPTY_USER_DATA.as_bytes()
            );
        }
        assert_eq!(with_user(&[0xff], "key"), Err(Error::NoText));
        let broken = with_user(b"#cloud-config\n- a\n", "key").unwrap_err();
        assert!(matches!(broken, Error::NoCloudConfig(_)), "{broken}");
        let broken = with_user(b"#cloud-config\ntoken: hunter2\n  a: b\n", "key").unwrap_err();
        assert!(
            broken.to_string().ends_with(": invalid YAML at line 3"),
            "{broken}"
        );
    }
}
