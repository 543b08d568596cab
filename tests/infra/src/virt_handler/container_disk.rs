//! Boots a node image as a containerDisk: every VMI starts from an unchanged copy.

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use crate::context::InfraContext;
use crate::node_image::NodeImage;

/// Makes a containerDisk that is the first volume look like the PVC `uid`. Returns its directory and image.
pub(super) fn prepare(
    ctx: &InfraContext,
    vmi: &mut Value,
    uid: &str,
) -> Result<Option<(PathBuf, NodeImage)>> {
    let Some(name) = vmi["spec"]["volumes"][0]["containerDisk"]["image"].as_str() else {
        return Ok(None);
    };
    let image = ctx
        .options
        .images()
        .find(|image| name.ends_with(&image.digest));
    let image = image.with_context(|| format!("{name} is not the digest of a node image"))?;
    vmi["spec"]["volumes"][0]["dataVolume"] = json!({ "name": uid });
    let dir = ctx.run.disk(uid);
    std::fs::create_dir_all(&dir)?;
    Ok(Some((dir, image.clone())))
}
