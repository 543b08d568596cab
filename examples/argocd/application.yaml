# Guest clusters managed by Argo CD. With the health check in config/argocd, the Application is
# Healthy only once the guest is Ready.
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: tenant-a-clusters
  namespace: argocd
spec:
  project: default
  source:
    repoURL: https://git.example.com/platform/guest-clusters.git
    targetRevision: main
    path: tenant-a
  destination:
    server: https://kubernetes.default.svc
    namespace: tenant-a
  syncPolicy:
    automated:
      # Removing a manifest from Git must not delete its cluster.
      prune: false
      selfHeal: true
    managedNamespaceMetadata:
      labels:
        guestcluster.dev/guests: "true"
    syncOptions:
      - CreateNamespace=true
      # Tracks field ownership, so that CRD defaults do not show up as drift.
      - ServerSideApply=true
