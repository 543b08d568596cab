//! Errors from rendering user-data.

/// Why user-data cannot be rendered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The Kubernetes version is malformed or unsupported.
    #[error("unsupported Kubernetes version `{0}`: use v1.31.0 or later, such as v1.36.3")]
    UnsupportedVersion(String),
    /// A name is not a valid DNS label.
    #[error(
        "{what} `{name}` must be 1 to 63 lower-case letters, digits or `-`, starting and ending with a letter or digit"
    )]
    BadName {
        /// The field.
        what: &'static str,
        /// The rejected name.
        name: String,
    },
    /// A value is malformed.
    #[error("{what} `{value}` is not {expected}")]
    BadValue {
        /// The field.
        what: &'static str,
        /// The rejected value.
        value: String,
        /// The expected format.
        expected: &'static str,
    },
    /// A control-plane machine, or any machine with masquerade, without a stable address.
    #[error("machine `{0}` needs a Service address, because its Pod IP changes on restart")]
    MissingServiceAddress(String),
    /// A bridged worker has a Service address.
    #[error("machine `{0}` is a bridged worker and must not have a Service address")]
    NeedlessServiceAddress(String),
    /// A worker is marked as converged.
    #[error("machine `{0}` is a worker: only a control-plane machine can be converged")]
    ConvergedWorker(String),
    /// The pod and service CIDRs overlap.
    #[error("pod CIDR {pods} overlaps service CIDR {services}")]
    OverlappingRanges {
        /// The pod CIDR.
        pods: String,
        /// The service CIDR.
        services: String,
    },
    /// A label that the API server forbids kubelets to set on their own Node.
    #[error("a kubelet may not set the label `{0}` on its own Node: set it after the Node joins")]
    ForbiddenLabel(String),
    /// An extra argument overrides one that the operator manages.
    #[error("{component} argument `{argument}` is managed by the operator: remove it")]
    ReservedArgument {
        /// The control-plane component.
        component: &'static str,
        /// The flag name.
        argument: String,
    },
    /// A worker's secrets for a control-plane machine, or the other way round.
    #[error("the credentials do not match the role of machine `{0}`")]
    WrongSecrets(String),
    /// Serialization failed.
    #[error("cannot serialize user-data: {0}")]
    Unwritable(String),
    /// The node settings do not fit into a Secret.
    #[error(
        "files, commands and keys take {size} bytes in the user-data (base64-encoded), and the limit is {limit} bytes: put large files into the node image"
    )]
    TooLarge {
        /// Encoded size in bytes.
        size: usize,
        /// Maximum size in bytes.
        limit: usize,
    },
}
