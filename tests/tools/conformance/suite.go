// Package conformance keeps the dependencies of the e2e suite in go.mod. The suite is a test, which a tool
// directive cannot name.
package conformance

import _ "k8s.io/kubernetes/test/e2e"
