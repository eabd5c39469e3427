//go:build !linux

package main

import "github.com/spf13/cobra"

// newDoctor returns only the command's name, because its probes build on Linux alone. See refuseLinuxCommands.
func newDoctor() *cobra.Command {
	return &cobra.Command{Use: "doctor", Short: "check that this machine is fit to run a node"}
}
