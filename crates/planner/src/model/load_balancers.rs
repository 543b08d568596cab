//! A guest's LoadBalancer Services, and their limits.

mod exposure;
pub(crate) mod fixed_address;
pub(crate) mod guest_service;
pub(crate) mod limits;
