//! Resolves a VMI's cloud-init volume as virt-launcher does (KubeVirt `pkg/cloud-init`).

use anyhow::Context;
use base64::Engine;
use serde_json::{Value, json};

use super::machine_spec::{MachineInputs, SecretReader, string_at};
use crate::machine::{Seed, SeedFormat};

/// Returns the names of the VMI's cloud-init Secrets.
pub fn secrets(vmi: &Value) -> Vec<String> {
    let source = cloud_init(vmi).map(|(_, source)| source);
    let names = ["/secretRef/name", "/networkDataSecretRef/name"].map(|path| {
        source
            .and_then(|source| source.pointer(path)?.as_str())
            .map(str::to_owned)
    });
    names.into_iter().flatten().collect()
}

fn cloud_init(vmi: &Value) -> Option<(SeedFormat, &Value)> {
    let volumes = vmi.pointer("/spec/volumes")?.as_array()?;
    volumes.iter().find_map(cloud_init_of)
}

/// Returns the format and source of a cloud-init volume.
fn cloud_init_of(volume: &Value) -> Option<(SeedFormat, &Value)> {
    let source = |format, field| Some((format, volume.get(field)?));
    source(SeedFormat::NoCloud, "cloudInitNoCloud")
        .or_else(|| source(SeedFormat::ConfigDrive, "cloudInitConfigDrive"))
}

/// Builds the content of the VMI's cloud-init disk.
pub fn seed(vmi: &Value, hostname: &str, inputs: &MachineInputs<'_>) -> anyhow::Result<Seed> {
    let (namespace, secret) = (inputs.namespace, inputs.secret);
    let (format, source) = cloud_init(vmi)
        .context("the VMI has no cloudInitNoCloud or cloudInitConfigDrive volume")?;
    let user_data = read(source, "userData", "secretRef", secret)?;
    let network = read(source, "networkData", "networkDataSecretRef", secret)?;
    let network = String::from_utf8(network).context("network-data is not UTF-8")?;
    anyhow::ensure!(
        !user_data.is_empty() || !network.is_empty(),
        "the cloud-init volume has neither user-data nor network-data"
    );
    let uuid =
        string_at(vmi, "/spec/domain/firmware/uuid").context("the VMI has no firmware UUID")?;
    // Matches the meta-data that KubeVirt generates.
    let meta_data = match format {
        SeedFormat::NoCloud => json!({"instance-id": uuid, "local-hostname": hostname}),
        SeedFormat::ConfigDrive => {
            let name = string_at(vmi, "/metadata/name").unwrap_or(hostname);
            let id = format!("{name}.{namespace}");
            json!({"instance_id": id, "hostname": hostname, "uuid": uuid})
        }
    };
    Ok(Seed {
        format,
        user_data,
        meta_data: meta_data.to_string(),
        network_config: (!network.is_empty()).then_some(network),
    })
}

/// Reads `userData` or `networkData`: the first non-empty of Secret key, inline field and base64 field.
///
/// A Secret without the key is no error, and only the Secret named by `reference` is searched.
fn read(
    source: &Value,
    field: &str,
    reference: &str,
    secret: SecretReader<'_>,
) -> anyhow::Result<Vec<u8>> {
    let name = source[reference]["name"].as_str();
    let stored = name.and_then(|name| secret(name, &[&field.to_lowercase(), field]));
    let inline = source[field].as_str().map(Vec::from);
    if let Some(data) = stored
        .into_iter()
        .chain(inline)
        .find(|data| !data.is_empty())
    {
        return Ok(data);
    }
    let encoded = source[format!("{field}Base64")]
        .as_str()
        .unwrap_or_default();
    // Go's decoder skips line breaks.
    base64::engine::general_purpose::STANDARD
        .decode(encoded.replace(['\r', '\n'], ""))
        .with_context(|| format!("{field}Base64 is not valid base64"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case::inline(json!({"networkData": "inline"}), Some("inline"))]
    #[case::base64(json!({"networkDataBase64": "YWJj\nZA=="}), Some("abcd"))]
    #[case::invalid_base64(json!({"networkDataBase64": "?"}), None)]
    #[case::lower_case_key(json!({"networkDataSecretRef": {"name": "networkdata"}}), Some("stored"))]
    #[case::camel_case_key(json!({"networkDataSecretRef": {"name": "networkData"}}), Some("stored"))]
    #[case::missing_key(json!({"networkDataSecretRef": {"name": "other"}}), Some(""))]
    #[case::user_data_secret_only(json!({"secretRef": {"name": "networkdata"}}), Some(""))]
    fn network_data_is_resolved_as_in_kubevirt(
        #[case] source: Value,
        #[case] expected: Option<&str>,
    ) {
        // Each Secret is named after its only key.
        let secret = |name: &str, keys: &[&str]| keys.contains(&name).then(|| b"stored".to_vec());
        let data = read(&source, "networkData", "networkDataSecretRef", &secret);
        assert_eq!(data.ok(), expected.map(Vec::from));
    }
}
