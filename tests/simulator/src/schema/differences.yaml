# What an edit is meant to leave behind. Anything else is a fault in the product.
# Patterns match a part of a case's name, or of a line of its report. `*` matches any text.

# flannel stays until the user has installed another CNI and removes it.
- cases: [addons.cni]
  lines: ["guest/flannel is * expected nothing"]

# An optional condition stays once it has been reported, so that `kubectl wait` sees it change.
- cases: [""]
  lines:
    - status Hibernated is "False NotHibernated", expected nothing
    - status NetworkPoliciesEnforced is "Unknown EnforcementDisabled", expected nothing
    - status NetworkIsolated is "Unknown Pending", expected nothing
    - status NodeImageAvailable is "True Available", expected nothing
    - status CredentialsUpToDate is "True Settled", expected nothing
    - status LoadBalancersReady is "Unknown LoadBalancersDisabled", expected nothing
    - status MTUVerified is "Unknown MtuNotChecked", expected nothing
    - status VolumesReady is "Unknown VolumesDisabled", expected nothing
    - status AutoscalerReady is "Unknown AutoscalingDisabled", expected nothing

# Unless it is turned off, the engine stays once it has run, so that the next policy takes effect at once.
- cases: [security.networkPolicies]
  lines:
    - network-policies
    - status NetworkPoliciesEnforced is
    - status AddonsReady is "True Available", expected "True NoAddons"
    - status/addons is nothing, expected {}

# Only a Service's first manifest names the IP family, which the API server then keeps.
- cases: [""]
  lines: ["Service */spec/ipFamilies is"]

# A rewound inventory cannot tell whether the user has released an object, which may hold data.
- cases: [addons.manifests*Orphaned, addons.manifests*Restored, addons.manifests*Recreated]
  lines: ["guest ConfigMap/default/* expected nothing"]

# The old host stays in the certificates, because workers use it until they are replaced.
- cases: [controlPlane.endpoint.host, controlPlane.endpoint.type]
  lines: ["/sans/* expected nothing"]

# Scaling replaces no machine, so each keeps the probe timeouts of the size that it was created at.
- cases: [controlPlane.replicas]
  lines: [/is_only_server, /readinessProbe/timeoutSeconds]

# These select another golden copy of the same image. A finished clone does not need its source.
- cases: [image.caConfigMap, image.pullMethod, image.pullSecret, machine.rootDisk]
  lines: [-root/spec/source/pvc/name]
- cases: [Blocked]
  lines: ["meanwhile, DataVolume guest-image-"]

# A running guest goes on cloning the common golden image, because the source may be gone.
# The featured guest's pool has a golden image of its own.
- cases:
    - rootDisk.accessMode
    - rootDisk.storageClassName
    - rootDisk.volumeMode
    - image.*featured
    - rootDisk.size*featured
    - workers[].name*featured
    - workers[].replicas*featured
  lines: [DataVolume guest-image-, -root/spec/source/pvc/name]

# With both prefixes bound, a group whose name contains one of them could get another group's role.
# A new provider brings the default prefix.
- cases: [oidc.groupsPrefix*Blocked, oidc.clientID set Blocked, oidc.issuerURL set Blocked]
  lines: ["meanwhile, guest ClusterRoleBinding//guestcluster:groups:"]

# Removing the provider withdraws its groups' access, which must not wait for a rollout.
- cases: [oidc.clientID remove Blocked, oidc.issuerURL remove Blocked]
  lines: ["meanwhile, guest ClusterRoleBinding//guestcluster:groups:"]

# The Service becomes a load balancer first, and keeps its ClusterIP for the old machines.
- cases: [endpoint.type*Blocked]
  lines: ["meanwhile, Service prod-api/spec/type"]

# Only the mode of flannel's CNI configuration changes, which suits old machines too.
- cases: [security.hardened*Blocked]
  lines: ["meanwhile, guest/flannel"]

# These follow from where the machines were scheduled.
- cases: [placement.spread, network.mtu.verify]
  lines: ['/failure-domain is "*zone=* expected "*zone=', 'mtu-check/*/args is "prod-cp-N=* expected "']

# Only a first boot has a timeout, and a worker's user-data does not name the repository.
- cases: [kubeadmTimeoutSeconds, imageRepository]
  lines: [/options/kubeadm_timeout_seconds, prod-w-N-user-data/options/image_repository]

# The edit replaces no machine, and only kubeadm init installs kube-proxy.
- cases: [addons.kubeProxy]
  lines: [user-data/options/skip_kube_proxy]

# Earlier backups stay.
- cases: [backup.suspend]
  lines: ['status BackupHealthy is "True BackupVerified"']

# CRDs are never pruned, because their objects would go with them.
- cases: [volumes.snapshots]
  lines: ["guest CustomResourceDefinition/* expected nothing"]

# An edit that withdraws access is reported while it waits.
- cases: [sshAuthorizedKeys, oidc.clientID, oidc.issuerURL]
  lines: ['status CredentialsUpToDate is "False Revoking"']

# A patch of `workers` replaces the whole list, and so contains the pools' waiting edits.
- cases: ["workers[]*Beside(RestorePatch", classRef*Beside(RestorePatch]
  lines: [MachineSet prod.elastic/metadata/annotations]

# One of those edits also limits the control-plane machines that the restore builds.
- cases: ["workers[].maxPerHost*Beside(RestorePatch"]
  lines: [prod-cp-N*/template-hash, prod-cp-N/spec/template/spec/topologySpreadConstraints]

# The edits that it applies decide whether the pool can live-migrate.
- cases:
    - "devices[].deviceName set Beside(RestorePatch"
    - "workers[].machine.dataDisks[].name set Beside(RestorePatch"
  lines: ["MigrationPolicy tenant-a.prod* is nothing, expected"]
- cases: ["workers[]*.accessMode set Beside(RestorePatch"]
  lines: ["MigrationPolicy tenant-a.prod*, expected nothing"]

# These scale the pool of the new name, whose machines may have another size. It does not exist yet.
- cases: ["workers[].name*Beside(Scale", "workers[].name*Beside(RejectedEdit"]
  lines: [prod-a-N, prod-general-N, "machines is prod-a-1,prod-cp-1, expected prod-a-1,prod-a-2,"]

# A group is not bound while the sign-in settings that it is meant for wait.
- cases: [controlPlane.oidc.*Beside(RemoveGroup]
  lines:
    - "undone: guest ClusterRoleBinding//guestcluster:groups:"
    - "undone: status/addons/builtin.group-bindings is nothing"

# The class applies at once, and rejects an invalid spec before the planner sees it.
- cases: [classRef*Beside(InvalidSpec]
  lines: ["done: status"]
