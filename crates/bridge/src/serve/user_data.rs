//! The first-boot document of a machine: what a bootstrap provider wrote, with a user who may log in if
//! that is asked for, and at last without all that is done once, which is where secrets are.

use std::borrow::Cow;
use std::io::Read as _;

use flate2::read::GzDecoder;
use serde_json::{Value, json};
use serde_saphyr::DuplicateKeyPolicy;

/// How a packed document begins (RFC 1952, section 2.3.1).
const GZIP: [u8; 2] = [0x1f, 0x8b];
/// Bytes of a packed document that are too many. A Secret holds a million.
const MOST: u64 = 16 << 20;
/// The line by which a document says that cloud-init is to read it; it may follow one that makes it a
/// template.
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
/// Name of the user who may log in.
const USER: &str = "capk";
/// A document without content for whoever reads YAML or a script.
const NOTHING: &str = "# keys and tokens were taken out after the first boot\n";
/// What cloud-init heeds at each start: the sections of its modules of frequency `PER_ALWAYS`, which modules
/// there are, and where it writes its log. Those of Chef and Zypper are left out, since they hold credentials and
/// have nothing to do on a machine that has joined.
const AT_EACH_START: [&str; 16] = [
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

/// Why a document cannot be changed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// It is no text.
    #[error("the first-boot document is no UTF-8 text")]
    NoText,
    /// It says that it is for cloud-init and is not.
    #[error("the first-boot document begins with {CLOUD_CONFIG} and is no YAML mapping: {0}")]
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
            is_scrubbed: scrubbed(document).is_ok_and(|left| left == document),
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
        change(document, |old| *old = config).ok()
    };
    // Packed user-data may only fit into its Secret while it is packed.
    let fits = |changed: &Vec<u8>| changed.len() <= MAX_SECRET_BYTES;
    changed().filter(fits).unwrap_or_else(|| document.to_vec())
}

/// The document with a user who may log in with this key, as `authorized_keys` has it. One that is not
/// for cloud-init (Ignition, Talos) is left as it is.
///
/// # Errors
/// If it claims to be for cloud-init and cannot be read.
pub fn with_user(document: &[u8], key: &str) -> Result<Vec<u8>, Error> {
    change(document, |config| {
        let user = json!({
            "name": USER,
            "gecos": "CAPK User",
            "sudo": "ALL=(ALL) NOPASSWD:ALL",
            "groups": "users, admin",
            "ssh_authorized_keys": [key.trim()],
        });
        // An absent list means the image's own user, which a list of one would take away.
        let mut users = match config.get("users") {
            Some(Value::Array(users)) => users.clone(),
            _ => vec![json!("default")],
        };
        users.retain(|user| user.get("name") != Some(&json!(USER)));
        users.push(user);
        config.insert("users".to_owned(), Value::Array(users));
    })
}

/// The document without what cloud-init does once for an instance, and has done: files, users, passwords and
/// commands. Keys and tokens are among them, and which file or command holds one only its author knows. What it
/// does at each start stays, whatever that holds.
///
/// A machine that starts again from its disk misses nothing: KubeVirt tells cloud-init an instance id that does
/// not depend on the document, so that nothing is done a second time, with or without it.
///
/// Of a document that is not for cloud-init, or is no text, nothing stays but what its reader takes for an empty one: KubeVirt
/// starts no machine whose document has no content.
///
/// # Errors
/// If it claims to be for cloud-init and cannot be read.
pub fn scrubbed(document: &[u8]) -> Result<Vec<u8>, Error> {
    let text = text(document).unwrap_or_default();
    if !is_cloud_config(&text) {
        let left = empty_ignition(&text).unwrap_or_else(|| NOTHING.to_owned());
        return Ok(left.into_bytes());
    }
    change(document, |config| {
        config.retain(|section, _| AT_EACH_START.contains(&section.as_str()));
    })
}

/// The least that Ignition takes, in the version of the document, if that is for Ignition.
fn empty_ignition(text: &str) -> Option<String> {
    let document: Value = serde_json::from_str(text).ok()?;
    let version = document.pointer("/ignition/version")?;
    Some(json!({ "ignition": { "version": version } }).to_string())
}

fn change(
    document: &[u8],
    edit: impl FnOnce(&mut serde_json::Map<String, Value>),
) -> Result<Vec<u8>, Error> {
    let text = text(document)?;
    if !is_cloud_config(&text) {
        return Ok(document.to_vec());
    }
    let mut config = parse(&text)?;
    edit(&mut config);
    // Comments are not kept, but for those at the head: they say how the rest is to be read.
    let head: Vec<&str> = text
        .lines()
        .take_while(|line| line.starts_with('#'))
        .collect();
    let body = serde_saphyr::to_string(&config)
        .map_err(|error| Error::NoCloudConfig(error.to_string()))?;
    Ok(format!("{}\n{body}", head.join("\n")).into_bytes())
}

/// Parses cloud-config. As in cloud-init, the last of duplicate keys wins.
fn parse(text: &str) -> Result<serde_json::Map<String, Value>, Error> {
    let options = serde_saphyr::options! { duplicate_keys: DuplicateKeyPolicy::LastWins };
    match serde_saphyr::from_str_with_options(text, options) {
        Ok(Value::Object(config)) => Ok(config),
        Ok(_) => Err(Error::NoCloudConfig(
            "it is another kind of value".to_owned(),
        )),
        Err(error) => Err(Error::NoCloudConfig(error.to_string())),
    }
}

/// A document as it is read, which cloud-init lets its author pack.
fn text(document: &[u8]) -> Result<Cow<'_, str>, Error> {
    if !document.starts_with(&GZIP) {
        let text = std::str::from_utf8(document).map_err(|_| Error::NoText)?;
        return Ok(text.into());
    }
    let mut text = String::new();
    let mut unpacked = GzDecoder::new(document).take(MOST);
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

    fn packed(text: &str) -> Vec<u8> {
        let mut packed = Vec::new();
        let mut encoder = GzEncoder::new(text.as_bytes(), Compression::default());
        encoder.read_to_end(&mut packed).unwrap();
        packed
    }

    #[test]
    fn a_document_is_read_as_cloud_init_reads_it_packed_or_with_a_key_twice() {
        let document = format!("{DOCUMENT}timezone: UTC\ntimezone: CET\nfqdn: a\nfqdn: b\n");
        for given in [document.clone().into_bytes(), packed(&document)] {
            assert_eq!(parsed(&scrubbed(&given).unwrap()), json!({ "fqdn": "b" }));
            let changed = with_user(&given, "ssh-ed25519 AAAA me").unwrap();
            assert_eq!(parsed(&changed)["users"].as_array().unwrap().len(), 2);
        }
    }

    #[test]
    fn of_what_is_no_text_nothing_stays() {
        let bomb = packed(&"#cloud-config\n".repeat(2 << 20));
        for document in [&[0xff, 0xfe][..], &GZIP, &bomb] {
            assert_eq!(scrubbed(document).unwrap(), NOTHING.as_bytes());
            assert_eq!(with_user(document, "me"), Err(Error::NoText));
        }
    }

    #[test]
    fn what_cloud_init_does_once_goes_with_its_secrets_and_the_rest_stays() {
        let rest = "users: [{name: ops, passwd: secret}]\nchpasswd: {list: 'root:secret'}\n\
            password: secret\nbootcmd: [modprobe vhost]\nmanage_etc_hosts: true\n";
        let document = format!("{DOCUMENT}{rest}");
        let bare = scrubbed(document.as_bytes()).unwrap();
        let text = std::str::from_utf8(&bare).unwrap();
        assert!(text.starts_with("## template: jinja\n#cloud-config\n"));
        let stays = json!({ "bootcmd": ["modprobe vhost"], "manage_etc_hosts": true });
        assert_eq!(parsed(&bare), stays, "{text}");
        assert_eq!(scrubbed(&bare).unwrap(), bare, "once is enough");
    }

    /// KubeVirt wants content, and cloud-init a mapping.
    #[test]
    fn a_document_of_which_nothing_stays_is_still_one_for_cloud_init() {
        let bare = scrubbed(b"#cloud-config\nruncmd: [kubeadm join --token secret]\n").unwrap();
        assert_eq!(bare, b"#cloud-config\n{}\n");
    }

    #[test]
    fn a_user_is_added_beside_those_that_there_are() {
        let users = |document: &str| {
            let changed = with_user(document.as_bytes(), "ssh-ed25519 AAAA me\n").unwrap();
            parsed(&changed)["users"].clone()
        };
        let own = users(DOCUMENT);
        assert_eq!(own[0], "default");
        assert_eq!(own[1]["name"], USER);
        assert_eq!(
            own[1]["ssh_authorized_keys"],
            json!(["ssh-ed25519 AAAA me"])
        );
        let beside = users("#cloud-config\nusers:\n- name: capk\n- name: ops\n");
        assert_eq!(
            (&beside[0]["name"], &beside[1]["name"]),
            (&json!("ops"), &json!(USER))
        );
    }

    #[test]
    fn what_is_not_for_cloud_init_is_not_touched_and_at_last_says_nothing() {
        let ignition = br#"{"ignition":{"version":"3.4.0"},"storage":{"files":["secret"]}}"#;
        assert_eq!(with_user(ignition, "key").unwrap(), ignition);
        let nothing = br#"{"ignition":{"version":"3.4.0"}}"#;
        assert_eq!(scrubbed(ignition).unwrap(), nothing);
        // Talos; and what an earlier release has left of it.
        for document in ["version: v1alpha1\nmachine:\n  token: secret\n", ""] {
            assert_eq!(scrubbed(document.as_bytes()).unwrap(), NOTHING.as_bytes());
        }
        assert_eq!(with_user(&[0xff], "key"), Err(Error::NoText));
        let broken = with_user(b"#cloud-config\n- a\n", "key").unwrap_err();
        assert!(matches!(broken, Error::NoCloudConfig(_)), "{broken}");
    }
}
