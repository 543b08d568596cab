# Removes from a list of objects what ties them to their cluster. See docs/disaster-recovery.md.
.items |= map(
  select(.metadata.ownerReferences == null and .metadata.name != "kube-root-ca.crt")
  | del(.status)
  | .metadata |= {name, namespace, labels}
  | if .kind == "Service" then
      del(.spec | .clusterIPs, .loadBalancerIP, .externalIPs, .healthCheckNodePort, .ports[]?.nodePort, (.clusterIP | select(. != "None")))
    elif .kind == "PersistentVolumeClaim" then del(.spec | .volumeName, .dataSource, .dataSourceRef)
    elif .kind == "CronJob" then .spec.suspend = true
    else . end
)
