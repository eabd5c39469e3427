package main

import (
	"cmp"
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"weida/broker/api/status"
	"weida/segment"
)

// release is the number of this source in the table of docs/operations/upgrade.md. packaging/build reads this line.
const release = "0.9.0"

// packaging/build sets these with the linker's flag -X.
var stampedVersion, stampedCommit string

func newVersion() *cobra.Command {
	cmd := &cobra.Command{
		Use: "version", Short: "print version, commit and format version",
		Example: "  weida version -o json",
		Args:    cobra.NoArgs,
	}
	return runWithOutput(cmd, func(_ []string, asJSON bool) error {
		return printResult(buildVersion(), nil, asJSON, func(v status.Version) error {
			fmt.Printf("weida %s, commit %s, %s, store format %d\n", v.Version, v.Commit, v.Go, v.StoreFormat)
			return nil
		})
	})
}

// addVersionFlag adds --version to the root command. Cobra's own flag would also take -v.
func addVersionFlag(root *cobra.Command) {
	root.Version = buildVersion().Version
	root.Flags().Bool("version", false, "print the version")
}

// buildVersion returns the version that the package build stamped, or else the one that the go command recorded.
func buildVersion() status.Version {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = new(debug.BuildInfo)
	}
	version, commit := recordedVersion(info)
	return status.Version{
		Version: cmp.Or(stampedVersion, version), Commit: cmp.Or(stampedCommit, commit, "unknown"),
		Go: runtime.Version(), StoreFormat: segment.VersionNewest,
	}
}

// recordedVersion returns the release with the commit that the go command has recorded. It records none for `go run` or
// outside a repository. Tags play no part, because a clone may lack them.
func recordedVersion(info *debug.BuildInfo) (version, commit string) {
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" && s.Value != "" {
			return fmt.Sprintf("%s+g%.7s", release, s.Value), s.Value
		}
	}
	return release, ""
}
