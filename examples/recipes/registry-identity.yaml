# Pulls images with the token of the Pod's ServiceAccount instead of a pull Secret. See
# docs/recipes.md. Needs Kubernetes v1.34. Replace the registry and the issuer.
# Applying this file creates a guest. For a running one, copy the fields into its own manifest.
apiVersion: v1
kind: ConfigMap
metadata:
  name: registry-identity
  namespace: tenant-a
  labels:
    guestcluster.dev/addon: "true"
data:
  # Without this, a kubelet gets tokens only for the audiences that a Pod's volumes name.
  rbac.yaml: |
    apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRole
    metadata: {name: registry-audience}
    rules:
      - apiGroups: [""]
        resources: [registry.example.com]
        verbs: [request-serviceaccounts-token-audience]
    ---
    apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRoleBinding
    metadata: {name: registry-audience}
    roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: registry-audience}
    subjects:
      - {apiGroup: rbac.authorization.k8s.io, kind: Group, name: "system:nodes"}
---
apiVersion: guestcluster.dev/v1alpha1
kind: GuestCluster
metadata:
  name: federated
  namespace: tenant-a
spec:
  version: v1.36.3
  workers:
    - {name: general, replicas: 3}
  security:
    serviceAccountIssuer: https://oidc.example.com/{namespace}/{name}
  addons:
    manifests:
      - {name: registry-identity, configMap: registry-identity}
  node:
    kubelet:
      extraArgs:
        image-credential-provider-config: /etc/kubernetes/credential-providers.yaml
        image-credential-provider-bin-dir: /usr/local/lib/credential-providers
    files:
      - path: /etc/kubernetes/credential-providers.yaml
        content: |
          apiVersion: kubelet.config.k8s.io/v1
          kind: CredentialProviderConfig
          providers:
            - name: pod-token
              apiVersion: credentialprovider.kubelet.k8s.io/v1
              matchImages: [registry.example.com]
              defaultCacheDuration: 0s
              tokenAttributes:
                serviceAccountTokenAudience: registry.example.com
                cacheType: Token
                requireServiceAccount: true
      # Every node image has Python, for cloud-init.
      - path: /usr/local/lib/credential-providers/pod-token
        permissions: "0755"
        content: |
          #!/usr/bin/python3
          import json, sys

          request = json.load(sys.stdin)
          registry = request["image"].split("/")[0]
          json.dump({
              "apiVersion": request["apiVersion"],
              "kind": "CredentialProviderResponse",
              "cacheKeyType": "Registry",
              "auth": {registry: {"username": "token", "password": request["serviceAccountToken"]}},
          }, sys.stdout)
