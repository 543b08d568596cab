//! Methods and functions with their 0.1.0 names and signatures.

use crate::{Requests, Usage};

impl Requests {
    #[doc(hidden)]
    #[deprecated = "use `subtract`"]
    pub fn take(&mut self, other: &Self) {
        self.subtract(other);
    }
}

impl Usage {
    #[doc(hidden)]
    #[deprecated = "use `allocate`"]
    pub fn hold(&mut self, host: &str, requests: &Requests) {
        self.allocate(host, requests);
    }
}
