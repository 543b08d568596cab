name: Bug report
description: A guest, the operator or the plugin does not do what the manual says.
body:
  - type: textarea
    id: problem
    attributes:
      label: What happened
      description: What you did, what you expected, and what you saw.
    validations:
      required: true
  - type: textarea
    id: bundle
    attributes:
      label: Bundle
      description: >-
        Run `kubectl guestcluster bundle NAME -n NAMESPACE`, as an administrator if you can, and attach the archive.
        It leaves out Secrets, files and commands, but has names and addresses, so read it first.
        If you have no guest yet, paste the output of `kubectl guestcluster check --live`.
  - type: input
    id: site
    attributes:
      label: Distribution, CNI, storage and load balancer of the infrastructure cluster
