# Sends logs and metrics out of the guest, so that they outlive its machines. See docs/recipes.md.
# Needs the packages rsyslog, rsyslog-gnutls and logrotate. Replace both receivers, and the
# namespace, which rsyslog's template repeats.
# Applying this file creates a guest. For a running one, copy the fields into its own manifest.
apiVersion: v1
kind: ConfigMap
metadata:
  name: metrics
  namespace: tenant-a
  labels:
    guestcluster.dev/addon: "true"
data:
  prometheus.yaml: |
    apiVersion: v1
    kind: Namespace
    metadata: {name: metrics}
    ---
    apiVersion: v1
    kind: ServiceAccount
    metadata: {name: prometheus, namespace: metrics}
    ---
    apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRole
    metadata: {name: metrics-forwarder}
    rules:
      - {apiGroups: [""], resources: [nodes], verbs: [list, watch]}
      - {apiGroups: [""], resources: [nodes/metrics], verbs: [get]}
      - {nonResourceURLs: [/metrics], verbs: [get]}
    ---
    apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRoleBinding
    metadata: {name: metrics-forwarder}
    roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: metrics-forwarder}
    subjects:
      - {kind: ServiceAccount, name: prometheus, namespace: metrics}
    ---
    apiVersion: v1
    kind: ConfigMap
    metadata: {name: prometheus, namespace: metrics}
    data:
      prometheus.yml: |
        global:
          scrape_interval: 30s
          # Container metrics already have a label called namespace.
          external_labels:
            cluster: "${GUESTCLUSTER_NAME}"
            cluster_namespace: "${GUESTCLUSTER_NAMESPACE}"
        remote_write:
          - url: https://metrics.example.com:9090/api/v1/write
        scrape_configs:
          - job_name: kubelet
            <<: &nodes
              kubernetes_sd_configs: [{role: node}]
              scheme: https
              authorization: {credentials_file: /var/run/secrets/kubernetes.io/serviceaccount/token}
            tls_config: {ca_file: &ca /var/run/secrets/kubernetes.io/serviceaccount/ca.crt}
          - job_name: cadvisor
            <<: *nodes
            tls_config: {ca_file: *ca}
            metrics_path: /metrics/cadvisor
          - job_name: apiserver
            <<: *nodes
            tls_config: {ca_file: *ca, server_name: kubernetes}
            relabel_configs:
              - source_labels: [__meta_kubernetes_node_labelpresent_node_role_kubernetes_io_control_plane]
                regex: "true"
                action: keep
              - source_labels: [__meta_kubernetes_node_address_InternalIP]
                replacement: $1:6443
                target_label: __address__
    ---
    apiVersion: apps/v1
    kind: Deployment
    metadata: {name: prometheus, namespace: metrics}
    spec:
      # Two Pods would write the same series.
      strategy: {type: Recreate}
      selector:
        matchLabels: {app: prometheus}
      template:
        metadata:
          labels: {app: prometheus}
        spec:
          serviceAccountName: prometheus
          # Prometheus takes up to a minute to send its last samples.
          terminationGracePeriodSeconds: 70
          securityContext:
            runAsNonRoot: true
            runAsUser: 65534
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: prometheus
              image: quay.io/prometheus/prometheus:v3.5.0
              args:
                - --config.file=/config/prometheus.yml
                - --storage.tsdb.path=/data
                - --storage.tsdb.retention.time=2h
                # Otherwise every Pod could query it.
                - --web.listen-address=127.0.0.1:9090
              resources:
                requests: {cpu: 100m, memory: 512Mi}
                limits: {memory: 2Gi}
              securityContext:
                allowPrivilegeEscalation: false
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: config, mountPath: /config}
                - {name: data, mountPath: /data}
          volumes:
            - {name: config, configMap: {name: prometheus}}
            - {name: data, emptyDir: {}}
---
apiVersion: guestcluster.dev/v1alpha1
kind: GuestCluster
metadata:
  name: observed
  namespace: tenant-a
spec:
  version: v1.36.3
  workers:
    - {name: general, replicas: 3}
  security:
    # Lets Prometheus verify the kubelets.
    kubeletCertificates: Signed
  addons:
    manifests:
      - {name: metrics, configMap: metrics}
  node:
    preKubeadmCommands:
      # Before kubeadm, so that a machine that fails to join leaves its logs too.
      - rsyslogd -N1
      - systemctl restart rsyslog.service
    files:
      # Replaces Debian's rules, which would copy every line to the root disk again.
      - path: /etc/rsyslog.conf
        content: |
          global(workDirectory="/var/spool/rsyslog" maxMessageSize="32k"
                 defaultNetstreamDriverCAFile="/etc/ssl/certs/ca-certificates.crt")
          module(load="imjournal" stateFile="journal" persistStateInterval="100" ratelimit.interval="0")
          module(load="imfile")
          input(type="imfile" file="/var/log/pods/*/*/*.log" tag="pod" addMetadata="on")
          input(type="imfile" file="/var/log/guestcluster-bootstrap.log" tag="bootstrap")

          # RFC 5424. The path of a Pod's log names its namespace, Pod and container.
          template(name="line" type="string"
                   string="<%pri%>1 %timereported:::date-rfc3339% %$myhostname%.tenant-a %app-name% %procid% - - %$!metadata!filename% %msg%")
          action(type="omfwd" target="logs.example.com" port="6514" template="line"
                 protocol="tcp" tcp_framing="octet-counted" keepAlive="on"
                 streamDriver="gtls" streamDriverMode="1"
                 streamDriverAuthMode="x509/name" streamDriverPermittedPeers="logs.example.com"
                 action.resumeRetryCount="-1" action.resumeInterval="5" action.resumeIntervalMax="10"
                 queue.type="LinkedList" queue.filename="forward" queue.maxDiskSpace="512m"
                 queue.saveOnShutdown="on")
