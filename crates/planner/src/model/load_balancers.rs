//! A guest's LoadBalancer Services, and their limits.

mod exposure;
pub(crate) mod fixed_address;
pub mod guest_service;
pub mod limits;
