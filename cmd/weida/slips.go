package main

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"weida/broker/wire"
	"weida/internal/spelling"
)

// flagWords say what the value of a flag has to be, by its type.
var flagWords = map[string]string{
	"uint64":   "a whole number, 0 or more",
	"int":      "a whole number",
	"float64":  "a number such as 100 or 0.5",
	"duration": "a time: a number with a unit, as 30s, 5m or 1h",
	"bool":     "true or false",
}

// invalidFlag finds the flag in an error about its value.
var invalidFlag = regexp.MustCompile(`(?s)^invalid argument .* for "(?:-\w, )?--([a-z-]+)" flag: `)

// flagSlip says in words what is wrong with a flag.
func flagSlip(cmd *cobra.Command, err error) error {
	var invalid interface{ GetValue() string }
	if m := invalidFlag.FindStringSubmatch(err.Error()); m != nil && errors.As(err, &invalid) {
		f := cmd.Flags().Lookup(m[1])
		if words := flagWords[f.Value.Type()]; words != "" {
			err = fmt.Errorf("--%s is %q; it has to be %s", f.Name, invalid.GetValue(), words)
		}
	}
	return fmt.Errorf("%w; nothing was done; `%s --help` lists the flags", err, cmd.CommandPath())
}

// plainArgs has every command say in words how it is used when it is given too much or too little.
func plainArgs(cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		plainArgs(sub)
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

// nearestCode is the name of a code that a word is most like, or "".
func nearestCode(word string) string {
	names := make([]string, len(wire.Codes))
	for i, code := range wire.Codes {
		names[i] = code.Name
	}
	if i := spelling.Nearest(word, names); i >= 0 {
		return names[i]
	}
	return ""
}
