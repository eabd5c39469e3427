package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/cmd/weida/internal/remote"
	"weida/internal/text/duration"
	"weida/internal/text/input"
)

// flagWords describes the valid values of each flag type.
var flagWords = map[string]string{
	"uint64":   "a whole number, 0 or more",
	"int":      "a whole number",
	"float64":  "a number such as 100 or 0.5",
	"duration": "a time: " + duration.Syntax,
	"bool":     "true or false",
}

// invalidFlag finds the flag in an error about its value.
var invalidFlag = regexp.MustCompile(`(?s)^invalid argument .* for "(?:-\w, )?--([a-z-]+)" flag: `)

// flagError rewords a flag parsing error.
func flagError(cmd *cobra.Command, err error) error {
	var invalid interface{ GetValue() string }
	if m := invalidFlag.FindStringSubmatch(err.Error()); m != nil && errors.As(err, &invalid) {
		f := cmd.Flags().Lookup(m[1])
		if words := flagWords[f.Value.Type()]; words != "" {
			err = fmt.Errorf("--%s is %q; it has to be %s", f.Name, invalid.GetValue(), words)
		}
	}
	return fmt.Errorf("%w; nothing was done; `%s --help` lists the flags", err, cmd.CommandPath())
}

// usageOnBadArgs makes every command print its usage line when it gets the wrong number of arguments.
func usageOnBadArgs(cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		usageOnBadArgs(sub)
	}
	if cmd.HasParent() && cmd.HasSubCommands() && !cmd.Runnable() {
		// cobra would print the help and succeed, so a mistyped `check` would pass.
		cmd.RunE = helpUnlessArgs
	}
	judge := cmd.Args
	if judge == nil || cmd.HasSubCommands() {
		return
	}
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		err := judge(cmd, args)
		if err == nil {
			return nil
		}
		given := "nothing"
		if len(args) > 0 {
			given = "`" + strings.Join(args, " ") + "`"
		}
		if cmd.Name() == "apply" && len(args) > 0 {
			return fmt.Errorf("apply needs -f before each file, but was given %s without it; nothing "+
				"was changed; use `%s -f %s`", given, cmd.CommandPath(), strings.Join(args, " -f "))
		}
		parent := strings.TrimSuffix(cmd.CommandPath(), cmd.Name())
		return fmt.Errorf("%s was given %s; usage: `%s%s`; nothing was done; see `%s --help`",
			cmd.CommandPath(), given, parent, cmd.Use, cmd.CommandPath())
	}
}

// helpUnlessArgs runs a command that only has subcommands.
func helpUnlessArgs(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return cmd.Help()
	}
	return unknownCommand(cmd, args[0])
}

// withSubcommands completes a command that takes no arguments and prints its help.
func withSubcommands(cmd *cobra.Command, subcommands ...*cobra.Command) *cobra.Command {
	cmd.Args, cmd.RunE = cobra.ArbitraryArgs, helpUnlessArgs
	cmd.AddCommand(subcommands...)
	return cmd
}

// formatFlag adds -o with these formats, the first of which is the default.
func formatFlag(cmd *cobra.Command, formats ...string) func() (string, error) {
	o := cmd.Flags().StringP("output", "o", formats[0], "output `FORMAT`: "+wording.Join(formats, "or"))
	_ = cmd.RegisterFlagCompletionFunc("output", completeFlag(formats...)) // the flag exists
	return func() (string, error) {
		if !slices.Contains(formats, *o) {
			return "", fmt.Errorf("-o %q: the formats are %s", *o, wording.Join(formats, "and"))
		}
		return *o, nil
	}
}

// runWithOutput adds -o text|json to a command, and makes run its action.
func runWithOutput(cmd *cobra.Command, run func(args []string, asJSON bool) error) *cobra.Command {
	format := formatFlag(cmd, "text", "json")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		form, err := format()
		if err != nil {
			return err
		}
		return run(args, form == "json")
	}
	return cmd
}

// runWithAdmin is runWithOutput for a command that has nothing to check before it reads the context file.
func runWithAdmin(cmd *cobra.Command, run func(a *adminclient.Client, args []string, asJSON bool) error,
) *cobra.Command {
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		a, err := adminOf(cmd)
		if err != nil {
			return err
		}
		return run(a, args, asJSON)
	})
}

// readFlagsAsFiles makes the flags of all commands read numbers and durations as files do. pflag alone reads 0100 as
// 64, and knows no days.
func readFlagsAsFiles(cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		readFlagsAsFiles(sub)
	}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if t := f.Value.Type(); strings.HasPrefix(t, "int") || strings.HasPrefix(t, "uint") {
			f.Value = decimalValue{f.Value}
		} else if t == "duration" {
			f.Value = durationValue{f.Value}
		}
	})
}

// durationValue is the value of a duration flag.
type durationValue struct{ pflag.Value }

// Set implements pflag.Value.
func (v durationValue) Set(s string) error {
	d, err := duration.Parse(s)
	if err != nil {
		return err
	}
	return v.Value.Set(d.String())
}

// hideZeroDurations keeps "(default 0s)" out of the help. pflag leaves it out only for its own type of value.
func hideZeroDurations(root *cobra.Command) {
	help := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if v, ok := f.Value.(durationValue); ok {
				f.Value = v.Value
			}
		})
		help(cmd, args)
	})
}

// decimalValue is the value of an integer flag.
type decimalValue struct{ pflag.Value }

// Set implements pflag.Value.
func (v decimalValue) Set(s string) error {
	digits := strings.TrimPrefix(s, "-")
	n, err := input.ParseUint(digits)
	if err != nil {
		return err
	}
	return v.Value.Set(s[:len(s)-len(digits)] + strconv.FormatUint(n, 10))
}

// singleFlag adds --single, which remoteOf reads.
func singleFlag(cmd *cobra.Command) {
	cmd.Flags().Bool("single", false, "connect to one node only and let it forward requests to the others")
}

// remoteOf returns the cluster that a command's flags select.
func remoteOf(cmd *cobra.Command) remote.Cluster {
	path, _ := cmd.Flags().GetString("context") // every command has it
	single, _ := cmd.Flags().GetBool("single")  // false if the command lacks it
	return remote.Cluster{ContextFlag: path, Single: single}
}

func adminOf(cmd *cobra.Command) (*adminclient.Client, error) { return remoteOf(cmd).Admin() }

// changeFlags adds --expected-version and --dry-run.
func changeFlags(cmd *cobra.Command) func() adminclient.ChangeOptions {
	expected := cmd.Flags().Uint64("expected-version", 0,
		"fail unless metadata.resourceVersion is `N`; 0 means the resource must not exist")
	dry := dryFlag(cmd)
	return func() adminclient.ChangeOptions {
		if !cmd.Flags().Changed("expected-version") {
			return adminclient.ChangeOptions{DryRun: *dry}
		}
		return adminclient.ChangeOptions{Expected: expected, DryRun: *dry}
	}
}

func cutHistoryFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("cut-history", false, "go on although a spec keeps less history than its queue does now")
}

func allowDropsFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("allow-drops", false, "go on although the target drops messages for lack of room")
}

func dryFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("dry-run", false, "validate the request on the server without changing anything")
}

// printJSON prints alternating keys and values as one JSON object, in order.
func printJSON(pairs ...any) error {
	line := []byte{'{'}
	for i, v := range pairs {
		b, err := json.Marshal(v)
		if err != nil {
			return err
		}
		line = append(append(line, b...), ":,"[i%2])
	}
	line[len(line)-1] = '}'
	_, err := os.Stdout.Write(append(wording.PrintableJSON(line), '\n'))
	return err
}

// printResult prints the result of a command as JSON or with asText, unless the command has ended with err.
func printResult[T any](v T, err error, asJSON bool, asText func(T) error) error {
	switch {
	case err != nil:
		return err
	case asJSON:
		return wording.WriteJSON(os.Stdout, v)
	}
	return asText(v)
}
