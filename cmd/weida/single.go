package main

import "github.com/spf13/cobra"

// singleFlag adds --single, which dial heeds.
func singleFlag(cmd *cobra.Command) {
	cmd.Flags().Bool("single", false, "connect to one node only and let it forward requests to the others")
}

// isSingle says whether --single was given.
func isSingle(cmd *cobra.Command) bool {
	single, err := cmd.Flags().GetBool("single")
	return err == nil && single // a command without the flag is not
}
