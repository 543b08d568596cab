//! Dry runs, which change nothing.

use super::Objects;
use crate::reply::Reply;
use crate::request::Request;

impl Objects {
    /// There is no admission, so an update or a binding always passes.
    pub(super) fn dry_run(&self, mut request: Request) -> Reply {
        if request.method == "PUT" || request.path.ends_with("/binding") {
            return Reply::Json(200, request.body);
        }
        request.query.retain(|(key, _)| key != "dryRun");
        self.clone().handle(&request)
    }
}
