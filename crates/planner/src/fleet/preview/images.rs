//! Warns of node images that probably lack `spec.version`. Only a booted machine can tell for sure.

use guestcluster_api::spec::Image;

use super::Change;
use crate::model::desired::Desired;
use crate::model::version::parse_version;

/// A tag below v1.30 is taken for the image's own version.
const OLDEST_MINOR: u64 = 30;

pub(super) fn warnings(change: &Change<'_>) -> Vec<String> {
    let desired = change.desired;
    let own = desired.pools.iter().filter_map(|pool| {
        Some((
            format!("spec.workers[{}].image", pool.name),
            pool.image.as_ref()?,
        ))
    });
    let warning = |(field, image): (String, &Image)| {
        if image.is_baked() {
            let is_new = change.current.is_none_or(|current| {
                !current.image.is_baked() || current.version != desired.version
            });
            return is_new.then(|| {
                format!(
                    "The node image of {} is baked first, unless it exists",
                    desired.version
                )
            });
        }
        Some(format!(
            "Warning: {field} {}, but spec.version is {version}: use an image that contains {version}",
            doubt(change, image)?,
            version = desired.version
        ))
    };
    let all = [("spec.image".to_owned(), &desired.image)]
        .into_iter()
        .chain(own);
    all.filter_map(warning).collect()
}

fn doubt(change: &Change<'_>, image: &Image) -> Option<String> {
    let version = &change.desired.version;
    let named = tag(image).and_then(parse_version);
    if let Some(named) = named.filter(|named| named.major == 1 && named.minor >= OLDEST_MINOR) {
        return (named != parse_version(version)?).then(|| format!("is tagged v{named}"));
    }
    let current = change.current?;
    (current.version != *version && uses(current, image))
        .then(|| format!("is the image in use for {}", current.version))
}

fn tag(image: &Image) -> Option<&str> {
    let without_digest = image.registry.as_ref()?.split('@').next()?;
    Some(without_digest.rsplit_once(':')?.1)
}

/// Compares only the source, because credentials do not change what an image contains.
fn uses(desired: &Desired, image: &Image) -> bool {
    desired.pools.iter().any(|pool| {
        let used = desired.image_of(pool);
        used.registry == image.registry
            && used.http == image.http
            && used.pvc == image.pvc
            && used.data_source == image.data_source
    })
}
