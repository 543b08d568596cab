use super::*;
use std::io::Read;

fn write(name: &str) -> (String, BTreeMap<String, Vec<u8>>) {
    let scratch =
        std::env::temp_dir().join(format!("guestcluster-oci-{name}-{}", std::process::id()));
    fs::create_dir_all(&scratch).unwrap();
    let mut files = Files::default();
    files.text("etc/motd", "hello");
    files.link("bin", "usr/bin");
    files.dir("tmp", 0o1777);
    let mut layout = Layout::new(&scratch);
    let layer = layout.layer(&files).unwrap();
    layout
        .image("registry.example/one:1", "/one", &[&layer])
        .unwrap();
    layout
        .image("registry.example/two:1", "/two", &[&layer])
        .unwrap();
    let archive = scratch.join("archive.tar");
    let index = layout.write(&archive).unwrap();
    let entries = read(&archive);
    fs::remove_dir_all(scratch).unwrap();
    (index, entries)
}

fn read(archive: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut entries = BTreeMap::new();
    for entry in tar::Archive::new(File::open(archive).unwrap())
        .entries()
        .unwrap()
    {
        let mut entry = entry.unwrap();
        let mut content = Vec::new();
        entry.read_to_end(&mut content).unwrap();
        entries.insert(entry.path().unwrap().display().to_string(), content);
    }
    entries
}

#[test]
fn blobs_are_content_addressed() {
    let (_, entries) = write("digests");
    let blobs: Vec<_> = entries
        .iter()
        .filter(|(name, _)| name.starts_with("blobs/"))
        .collect();
    assert_eq!(
        blobs.len(),
        5,
        "two configurations, two manifests and the layer that they share"
    );
    for (name, content) in blobs {
        let mut hasher = Hasher::new(io::sink());
        io::Write::write_all(&mut hasher, content).unwrap();
        assert_eq!(*name, format!("blobs/sha256/{}", hasher.finish().digest));
    }
}

#[test]
fn index_resolves_to_layers() {
    let (index, entries) = write("index");
    let index: Value = serde_json::from_str(&index).unwrap();
    assert_eq!(
        index["manifests"][1]["annotations"]["io.containerd.image.name"],
        "registry.example/two:1"
    );
    let blob = |digest: &Value| -> Value {
        let name = digest.as_str().unwrap().replace("sha256:", "blobs/sha256/");
        serde_json::from_slice(&entries[&name]).unwrap()
    };
    let manifest = blob(&index["manifests"][1]["digest"]);
    let config = blob(&manifest["config"]["digest"]);
    assert_eq!(config["config"]["Entrypoint"][0], "/two");
    assert_eq!(
        config["rootfs"]["diff_ids"][0],
        manifest["layers"][0]["digest"]
    );
}

#[test]
fn directories_precede_contents_and_keep_modes() {
    let (index, entries) = write("folders");
    let (again, _) = write("again");
    assert_eq!(index, again, "the same content gives the same digests");
    let layer = entries
        .values()
        .find(|content| content.len() > 1024)
        .unwrap();
    let names: Vec<(String, u32)> = tar::Archive::new(layer.as_slice())
        .entries()
        .unwrap()
        .map(|entry| {
            let entry = entry.unwrap();
            (
                entry.path().unwrap().display().to_string(),
                entry.header().mode().unwrap(),
            )
        })
        .collect();
    assert_eq!(
        names,
        [
            ("bin", 0o777),
            ("etc", 0o755),
            ("etc/motd", 0o644),
            ("tmp", 0o1777)
        ]
        .map(|(name, mode)| (name.to_owned(), mode))
    );
}

#[test]
fn a_single_image_has_its_tag_config_and_owner() {
    let archive = std::env::temp_dir().join(format!("guestcluster-oci-{}", std::process::id()));
    let mut files = Files::owned_by(107);
    files.text("disk/node.qcow2", "QFI");
    let config = json!({"User": "107"});
    let digest = write_archive(&archive, "registry.example:5000/node:v1", &files, &config).unwrap();
    let entries = read(&archive);
    fs::remove_file(archive).unwrap();
    let parse = |name: &str| serde_json::from_slice::<Value>(&entries[name]).unwrap();
    let manifest = &parse("index.json")["manifests"][0];
    assert_eq!(manifest["digest"], digest);
    assert_eq!(
        manifest["annotations"]["org.opencontainers.image.ref.name"],
        "v1"
    );
    let docker = &parse("manifest.json")[0];
    assert_eq!(parse(docker["Config"].as_str().unwrap())["config"], config);
    let mut layer = tar::Archive::new(entries[docker["Layers"][0].as_str().unwrap()].as_slice());
    let owners = layer
        .entries()
        .unwrap()
        .map(|entry| entry.unwrap().header().uid().unwrap());
    assert_eq!(owners.collect::<Vec<_>>(), [107, 107]);
}

#[test]
fn a_reference_needs_a_name_and_a_tag() {
    for reference in [
        "node",
        "node:",
        ":v1",
        "registry.example:5000/node",
        "node@sha256:ab",
        "a b:v1",
    ] {
        assert!(tag(reference).is_err(), "{reference}");
    }
}
