package main

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"
)

// linuxCommands run a node or read its data directory. So do their subcommands.
var linuxCommands = []string{"weida dev", "weida serve", "weida doctor", "weida log"}

// refuseLinuxCommands makes the commands below parent that need Linux say so, if the system is another one.
func refuseLinuxCommands(parent *cobra.Command, system string) {
	if system == "linux" {
		return
	}
	for _, cmd := range parent.Commands() {
		if !slices.Contains(linuxCommands, cmd.CommandPath()) {
			refuseLinuxCommands(cmd, system)
			continue
		}
		cmd.ResetCommands()
		cmd.Short += " (needs Linux)"
		cmd.Args, cmd.DisableFlagParsing = cobra.ArbitraryArgs, true
		cmd.RunE = func(cmd *cobra.Command, _ []string) error {
			return fmt.Errorf("`%s` needs Linux, and this is %s; nothing was changed; run it on a Linux host, virtual "+
				"machine or container, and use that cluster from here with --context", cmd.CommandPath(), system)
		}
	}
}
