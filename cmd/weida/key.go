package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"weida/broker/api/wording"
	"weida/broker/endpoint"
	"weida/cmd/weida/internal/nodefile"
	"weida/cmd/weida/internal/setup"
)

func newKey() *cobra.Command {
	return withSubcommands(&cobra.Command{
		Use:   "key",
		Short: "create or show a client key pair",
		Long: "`key new` creates a key pair and `key show` shows an existing one. Both print the fingerprint, for a\n" +
			"Client manifest or a node file's trust list. `client add` makes and registers a key in one step.",
	}, newKeyNew(), newKeyShow())
}

func newKeyNew() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "new DIR/NAME",
		Short: "create a key pair",
		Long: "Creates the private key DIR/NAME.key and the certificate DIR/NAME.crt, and prints the entry for a\n" +
			"node's trust list. An existing key is never overwritten.",
		Example: "  weida key new keys/till\n  weida key new keys/ops --role admin",
		Args:    cobra.ExactArgs(1),
	}
	return runWithKey(cmd, setup.CreateKey)
}

func newKeyShow() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "show [DIR/NAME]",
		Short:   "show the fingerprint of a key pair",
		Long:    "Shows the key at DIR/NAME, or by default the key named in the context file.",
		Example: "  weida key show\n  weida key show keys/till -o json",
		Args:    cobra.MaximumNArgs(1),
	}
	return runWithKey(cmd, setup.LoadKey)
}

// runWithKey adds --role and -o to a command, which prints the trust entry of the key that open returns.
func runWithKey(cmd *cobra.Command, open func(dir, name string) (*endpoint.Identity, error)) *cobra.Command {
	s := cmd.Flags().String("role", string(endpoint.RoleClient), "`ROLE` in the printed trust entry: client or admin")
	_ = cmd.RegisterFlagCompletionFunc("role", completeFlag("client", "admin")) // the flag exists
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		role := endpoint.Role(*s)
		if role != endpoint.RoleClient && role != endpoint.RoleAdmin {
			return fmt.Errorf("--role %q: the role must be client or admin; nothing was done", *s)
		}
		dir, name, err := keyWanted(cmd, args)
		if err != nil {
			return err
		}
		id, err := open(dir, name)
		if err != nil {
			return err
		}
		return showKey(id, filepath.Join(dir, name+".key"), role, asJSON)
	})
}

// splitKeyPath splits DIR/NAME.
func splitKeyPath(path string) (dir, name string, err error) {
	dir, name = filepath.Split(strings.TrimSuffix(path, ".key"))
	if name == "" || name == "." || name == ".." {
		return "", "", fmt.Errorf("%q is not a key path of the form DIR/NAME, such as keys/till; nothing was done", path)
	}
	return filepath.Clean(dir), name, nil
}

// keyWanted returns the key that args name, or else the one in the context file.
func keyWanted(cmd *cobra.Command, args []string) (dir, name string, err error) {
	if len(args) > 0 {
		return splitKeyPath(args[0])
	}
	c, path, err := remoteOf(cmd).Context()
	if err != nil {
		return "", "", err
	}
	return nodefile.Beside(path, c.Keys), c.Name, nil
}

// showKey prints the trust entry to standard output, and instructions to standard error.
func showKey(id *endpoint.Identity, path string, role endpoint.Role, asJSON bool) error {
	f := id.Fingerprint().String()
	if asJSON {
		return wording.WriteJSON(os.Stdout, struct {
			Fingerprint string `json:"fingerprint"`
			Role        string `json:"role"`
			Path        string `json:"path"`
		}{f, string(role), path})
	}
	fmt.Fprintf(os.Stderr, "%s has the fingerprint %s\nadd this entry to `trust` in the node "+
		"file, then restart the node:\n", path, f)
	_, err := fmt.Printf("- fingerprint: %s\n  role: %s\n", f, role)
	return err
}
