apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "operator.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "operator.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  # No surge: with one Pod per host, anti-affinity may leave no host for an extra Pod.
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 0
      maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "operator.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "operator.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        kubectl.kubernetes.io/default-container: manager
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "operator.name" . }}
      automountServiceAccountToken: true
      terminationGracePeriodSeconds: 30
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      # No user or group IDs: the image has a numeric user, and OpenShift assigns its own.
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      containers:
        # clusterctl finds the controller by this container name.
        - name: manager
          image: {{ include "operator.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - --log-level={{ .Values.logLevel }}
            - --unhealthy-after={{ .Values.unhealthyAfter }}
            - --guest-metrics-interval={{ .Values.guestMetricsInterval }}
            {{- if .Values.capkProvider.enabled }}
            - --capk-provider
            {{- end }}
            {{- with .Values.backup.etcdRepository }}
            - --etcd-repository={{ . }}
            {{- end }}
            {{- with .Values.backup.proxy }}
            - {{ printf "--backup-proxy=%s" . | quote }}
            {{- range $.Values.backup.noProxy }}
            - {{ printf "--backup-no-proxy=%s" . | quote }}
            {{- end }}
            {{- end }}
            {{- with .Values.loadBalancers }}
            - --max-load-balancers={{ .maxPerGuest }}
            - --max-load-balancer-ports={{ .maxPortsPerGuest }}
            {{- if .forceClusterTrafficPolicy }}
            - --force-cluster-traffic-policy
            {{- end }}
            {{- if ne .hostAddresses "Detect" }}
            - --load-balancers-on-hosts={{ eq .hostAddresses "Always" }}
            {{- end }}
            {{- range .reservedHostPorts }}
            - --reserved-host-port={{ . }}
            {{- end }}
            {{- range .allowedAnnotations }}
            - --load-balancer-annotation={{ . }}
            {{- end }}
            {{- end }}
            {{- with .Values.volumes }}
            {{- range .allowedStorageClasses }}
            - --csi-storage-class={{ . }}
            {{- end }}
            - --csi-allow-default-storage-class={{ .allowDefaultStorageClass }}
            - --csi-pull-policy={{ .imagePullPolicy }}
            {{- range $name, $image := .images }}
            {{- if $image }}
            - --csi-{{ kebabcase $name }}-image={{ $image }}
            {{- end }}
            {{- end }}
            {{- end }}
            {{- if .Values.helperPods | values | compact }}
            - {{ toJson .Values.helperPods | printf "--helper-pods=%s" | quote }}
            {{- end }}
            {{- with .Values.isolation }}
            {{- if or .allowFrom .allowTo (not .enabled) }}
            - {{ toJson . | printf "--isolation=%s" | quote }}
            {{- end }}
            {{- end }}
            {{- $nodeImages := dict }}
            {{- range $key, $value := .Values.nodeImages }}
            {{- if $value }}
            {{- $_ := set $nodeImages $key $value }}
            {{- end }}
            {{- end }}
            {{- with $nodeImages }}
            - {{ toJson . | printf "--node-images=%s" | quote }}
            {{- end }}
            {{- range $name, $gateway := .Values.gateways }}
            - --gateway={{ $gateway.namespace }}/{{ $name }}={{ $gateway.domain }}
            {{- end }}
            {{- with .Values.autoscaler.repository }}
            - --autoscaler-repository={{ . }}
            {{- end }}
            {{- range .Values.autoscaler.tags }}
            - --autoscaler-tag={{ . }}
            {{- end }}
            {{- range .Values.infra.podCIDRs }}
            - --infra-pod-cidr={{ . }}
            {{- end }}
            {{- with .Values.infra.podMTU }}
            - --infra-pod-mtu={{ . }}
            {{- end }}
            {{- if .Values.infra.keepsVMAddresses }}
            - --infra-keeps-vm-addresses
            {{- end }}
            {{- range .Values.infra.overlayPorts }}
            - --infra-overlay-port={{ . }}
            {{- end }}
            {{- range .Values.infra.serviceCIDRs }}
            - --infra-service-cidr={{ . }}
            {{- end }}
          env:
            # Transparent huge pages would inflate resident memory.
            - name: MIMALLOC_ALLOW_THP
              value: "0"
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
          ports:
            - name: http
              containerPort: 8081
              protocol: TCP
          livenessProbe:
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 5
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
      {{- with include "operator.affinity" . }}
      affinity:
        {{- . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "operator.selector" . | nindent 14 }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
