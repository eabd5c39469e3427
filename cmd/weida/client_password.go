package main

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/cmd/weida/internal/apply"
	"weida/cmd/weida/internal/passwords"
	"weida/cmd/weida/internal/setup"
	"weida/internal/text/duration"
	"weida/internal/text/timestamp"
)

func newClientPassword() *cobra.Command {
	return withSubcommands(&cobra.Command{
		Use:   "password",
		Short: "set or revoke a client's password",
		Long: "A password goes with the client's name over AMQP, in HTTP's Basic login and in the web console. It is no\n" +
			"bearer token. The cluster gets only its salted, slow hash.",
	}, newPasswordSet(), newPasswordRevoke())
}

func newPasswordSet() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set CLIENT -f FILE|-",
		Short: "give a client the password in a file",
		Long: "Reads a password from a file or from standard input, without the end of its line. It replaces the\n" +
			"client's password, and the connections that used the former one are closed. Setting the same password\n" +
			"again changes nothing.\n\n" +
			"With --overlap the latest password stays valid too, until `client password revoke --former`.",
		Example: "  weida client password set shop -f /run/secrets/shop\n" +
			"  weida client password set shop -f - --overlap < new.txt",
		Args:              cobra.MinimumNArgs(1), // the usual error about a further argument would repeat a password
		ValidArgsFunction: completeNames(control.KindClient),
	}
	file := cmd.Flags().StringP("file", "f", "", "`FILE` with the password, or - for standard input")
	overlap := cmd.Flags().Bool("overlap", false, "keep the latest password valid beside the new one")
	return runWithAdmin(cmd, func(a *adminclient.Client, args []string, asJSON bool) error {
		if *file == "" || len(args) > 1 {
			return errors.New("the password comes from -f FILE, or -f - for standard input, and never from an argument; " +
				"nothing was changed")
		}
		text, err := passwords.Read(*file)
		if err != nil {
			return fmt.Errorf("%w; nothing was changed", err)
		}
		changed, err := setup.SetPassword(cmd.Context(), a, args[0], adminclient.Password{Text: text, Overlap: *overlap})
		if err != nil {
			return err
		}
		return printClientResult(args[0], "password ", resultIf(changed, "set"), asJSON)
	})
}

func newPasswordRevoke() *cobra.Command {
	cmd := &cobra.Command{
		Use:               "revoke CLIENT",
		Short:             "make a client's passwords stop working",
		Long:              "Revokes a client's passwords, and closes the connections that used them. Its tokens stay.",
		Example:           "  weida client password revoke shop\n  weida client password revoke shop --former",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: completeNames(control.KindClient),
	}
	former := cmd.Flags().Bool("former", false, "end an overlap: keep the latest password")
	return runWithAdmin(cmd, func(a *adminclient.Client, args []string, asJSON bool) error {
		changed, err := setup.RevokePasswords(cmd.Context(), a, args[0], *former)
		if err != nil {
			return err
		}
		return printClientResult(args[0], "password ", resultIf(changed, "revoked"), asJSON)
	})
}

// withKeyless lets `client add` make a client without a key. Its other flags fill spec.
func withKeyless(cmd *cobra.Command, spec *control.ClientSpec) *cobra.Command {
	f, withKey := cmd.Flags(), cmd.RunE
	noKey := f.Bool("no-key", false, "make no key and no folder; the client logs in with a password or a token")
	file := f.String("password-file", "", "`FILE` with the client's password, or - for standard input; implies --no-key")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		var text string
		switch {
		case !*noKey && !f.Changed("password-file"):
			return withKey(cmd, args)
		case f.Changed("out"):
			return errors.New("a client without a key has no folder, so it takes no --out; nothing was changed")
		case f.Changed("password-file"):
			if text, err = passwords.Read(*file); err != nil {
				return fmt.Errorf("%w; nothing was changed", err)
			}
		}
		return addKeyless(cmd, args[0], *spec, text)
	}
	return cmd
}

func addKeyless(cmd *cobra.Command, name string, spec control.ClientSpec, text string) error {
	format := cmd.Flag("output").Value.String()
	if format != "text" && format != "json" {
		return errors.New("-o is text or json; nothing was changed")
	}
	a, err := adminOf(cmd)
	if err != nil {
		return err
	}
	created, err := setup.AddKeylessClient(cmd.Context(), a, name, spec, text)
	if err != nil {
		return err
	}
	for _, warning := range apply.PermissionWarnings(spec) {
		fmt.Fprintln(os.Stderr, "! "+warning)
	}
	return printClientResult(name, "", resultIf(created, "created"), format == "json")
}

func resultIf(changed bool, result string) string {
	if changed {
		return result
	}
	return "unchanged"
}

// printClientResult prints what has happened to a client, or to the part of it that subject names.
func printClientResult(name, subject, result string, asJSON bool) error {
	if asJSON {
		return wording.WriteJSON(os.Stdout, struct {
			Kind   control.Kind `json:"kind"`
			Name   string       `json:"name"`
			Result string       `json:"result"`
		}{control.KindClient, name, result})
	}
	_, err := fmt.Printf("client/%s %s%s\n", name, subject, result)
	return err
}

// parseTokenEnd reads the value of --expires, and returns it as a token has it.
func parseTokenEnd(text string, now time.Time) (string, error) {
	end, valid := timestamp.Parse(text, time.UTC)
	if !valid {
		lifetime, err := duration.Parse(text)
		if err != nil {
			return "", fmt.Errorf("--expires: %.40q is no duration such as 90d, and no time such as 2030-01-31T12:00:00Z; "+
				"nothing was changed", text)
		}
		end = now.Add(lifetime)
	}
	if !end.After(now) {
		return "", errors.New("--expires: that time has passed; nothing was changed")
	}
	return end.Add(time.Second - 1).UTC().Format(time.RFC3339), nil // rounded up to a second
}
