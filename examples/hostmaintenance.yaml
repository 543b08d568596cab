# Drains guest machines from host-3 and keeps them off until this object is deleted:
#   kubectl apply -f examples/hostmaintenance.yaml
#   kubectl wait hm/host-3-firmware --for=condition=Ready --timeout=30m
#   kubectl delete hm host-3-firmware
apiVersion: guestcluster.dev/v1alpha1
kind: HostMaintenance
metadata:
  name: host-3-firmware
spec:
  nodeName: host-3
  reason: firmware update
  # Sets the Overdue condition once passed. Nothing is evicted by force.
  deadline: "2027-01-15T06:00:00Z"
  # Stop waiting for PodDisruptionBudgets, paused and unreachable guests after 30 minutes.
  # forceAfterSeconds: 1800
  # Enforce starts only if all machines fit on other hosts. Warn and Ignore start regardless.
  capacityPolicy: Enforce
