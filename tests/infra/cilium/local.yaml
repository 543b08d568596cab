# Envoy is not built.
envoy: {enabled: false}
l7Proxy: false
# The chart's lists without SYS_RESOURCE, SYS_MODULE and SYSLOG, which a machine in namespaces may lack.
securityContext:
  capabilities:
    ciliumAgent: [CHOWN, KILL, NET_ADMIN, NET_RAW, IPC_LOCK, SYS_ADMIN, DAC_OVERRIDE, FOWNER, SETGID, SETUID]
    cleanCiliumState: [NET_ADMIN, SYS_ADMIN]
