//! Methods and functions with their 0.1.0 names and signatures.

use crate::Certificate;

impl Certificate {
    #[doc(hidden)]
    #[deprecated = "use `is_ca`"]
    pub fn is_authority(&self) -> bool {
        self.is_ca()
    }
}
