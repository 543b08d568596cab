# Turns a GuestCluster into an unprotected copy named staging. See docs/disaster-recovery.md.
{apiVersion, kind, metadata: {name: "staging"}, spec}
| del(.spec | .restore, .backup, .credentials, .hibernated, .paused, .security.serviceAccountIssuer, .loadBalancers.fixedAddresses)
| del(.spec.controlPlane.endpoint | .host, .certSANs)
# Other annotations stay, because they can restrict the API's load balancer.
| del(.spec.controlPlane.endpoint.annotations | objects | .[keys[] | select(test("external-dns|balancer-?ips?$|ipam.*ips$|shared-ip|sharing-key"; "i"))])
| .spec.deletion = {protected: false}
| if any(.spec | .. | objects; has("vip") or has("addressing")) then
    error("the guest has addresses on a secondary network: copy its manifest by hand, with other addresses")
  else . end
