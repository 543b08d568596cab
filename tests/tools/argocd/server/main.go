// Command argocd runs the two components of Argo CD that sync an Application.
package main

import (
	"fmt"
	"os"

	controller "github.com/argoproj/argo-cd/v3/cmd/argocd-application-controller/commands"
	reposerver "github.com/argoproj/argo-cd/v3/cmd/argocd-repo-server/commands"
)

func main() {
	newCommand := controller.NewCommand
	if os.Getenv("ARGOCD_BINARY_NAME") == "argocd-repo-server" {
		newCommand = reposerver.NewCommand
	}
	if err := newCommand().Execute(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
