# What an edit is meant to leave behind. Anything else is a fault in the product.
# Patterns match a part of a case's name, or of a line of its report. `*` matches any text.

# flannel stays until the user has installed another CNI and removes it.
- cases: [addons.cni]
  lines: ["guest/flannel is * expected nothing"]

# An optional condition stays once it has been reported, so that `kubectl wait` sees it change.
- cases: [""]
  lines:
    - status Hibernated is "False NotHibernated", expected nothing
    - status NetworkPoliciesEnforced is "Unknown EnforcementDisabled", expected nothing
