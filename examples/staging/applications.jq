# Removes from a list of objects what ties them to their cluster. See docs/disaster-recovery.md.
.items |= map(
  select(.metadata.ownerReferences == null and .metadata.name != "kube-root-ca.crt")
  | del(.status)
  | .metadata |= {name, namespace, labels, annotations: (.annotations // {})}
  # Other annotations stay, because they can restrict a load balancer.
  | .metadata.annotations |= with_entries(select(.key
      | test("^(kubectl|deployment|pv|volume)[.].*kubernetes[.]io/|external-dns|balancer-?ips?$|ipam.*ips$|shared-ip|sharing-key"; "i") | not))
  | if .kind == "Service" then
      del(.spec | .clusterIPs, .loadBalancerIP, .externalIPs, .healthCheckNodePort, .ports[]?.nodePort, (.clusterIP | select(. != "None")))
    elif .kind == "PersistentVolumeClaim" then del(.spec | .volumeName, .dataSource, .dataSourceRef)
    elif .kind == "CronJob" then .spec.suspend = true
    else . end
)
