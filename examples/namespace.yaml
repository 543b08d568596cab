# A namespace dedicated to guest clusters.
apiVersion: v1
kind: Namespace
metadata:
  name: tenant-a
  labels:
    guestcluster.dev/guests: "true"
