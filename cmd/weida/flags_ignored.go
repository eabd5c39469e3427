package main

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"weida/broker/api/wording"
)

// This file finds the flags of a command line that would have no effect.

// conditionFlags choose what a command changes or checks. If only the last of several values counted, the command would
// act on something that its user has not meant. Scripts may repeat the older conditions of peek, replay and redrive,
// which delete nothing, so those get a warning.
var conditionFlags = map[string][]string{
	"read":                    {"group"},
	"remove":                  {"group", "term"},
	"move":                    {"group", "term"},
	"replay":                  {"group", "last"},
	"purge":                   {"before"},
	"delete":                  {"idle"},
	"close consumer":          {"from"},
	"check can-stop":          {"zone"},
	"quorum acknowledge-loss": {"term"},
}

// overriddenFlags have no effect beside another flag.
var overriddenFlags = []struct{ flag, by string }{
	{"wait", "watch"}, {"wait", "dry-run"}, {"https-port", "no-https"}, {"https-name", "no-https"},
}

// emptyFlags count as left out if they are empty, as after a shell has expanded a variable that is not set.
var emptyFlags = []string{
	"context", "producer", "subscription", "alternate-exchange", "virtual-host", "vhost", "password", "memory", "listen",
	"amqp", "wait", "address", "hash-header", "hash-property",
}

// reportIgnoredFlags runs before every command.
func reportIgnoredFlags(cmd *cobra.Command, _ []string) error {
	warnings, err := ignoredFlags(cmd, os.Args[1:])
	printWarnings(warnings)
	return err
}

func printWarnings(warnings []string) {
	for _, text := range warnings {
		fmt.Fprintln(os.Stderr, "warning: "+wording.Visible(text))
	}
}

// ignoredFlags returns a warning for each flag of a command line that has no effect, or an error if that is a
// condition. Neither has a value, which may be a password.
func ignoredFlags(cmd *cobra.Command, args []string) (warnings []string, _ error) {
	if cmd.DisableFlagParsing {
		return nil, nil
	}
	given, set := make(map[string][]string), pflag.NewFlagSet("", pflag.ContinueOnError)
	set.AddFlagSet(cmd.Flags())
	err := set.ParseAll(args, func(f *pflag.Flag, value string) error {
		given[f.Name] = slices.Compact(append(given[f.Name], value))
		return nil
	})
	conditions := conditionFlags[strings.TrimPrefix(cmd.CommandPath(), "weida ")]
	for _, name := range slices.Sorted(maps.Keys(given)) {
		switch _, repeatable := set.Lookup(name).Value.(pflag.SliceValue); {
		case repeatable:
		case len(given[name]) > 1 && slices.Contains(conditions, name):
			return nil, fmt.Errorf("--%s is given more than once, and takes one value; nothing was done", name)
		case len(given[name]) > 1:
			warnings = append(warnings, "--"+name+" is given more than once; only its last value counts")
		case given[name][0] == "" && slices.Contains(emptyFlags, name):
			warnings = append(warnings, "--"+name+" is empty, so it has no effect")
		}
	}
	isOn := func(name string) bool { return given[name] != nil && !slices.Contains(given[name], "false") }
	for _, o := range overriddenFlags {
		if isOn(o.flag) && isOn(o.by) {
			warnings = append(warnings, fmt.Sprintf("--%s has no effect with --%s", o.flag, o.by))
		}
	}
	return warnings, err
}

// warnOfFlags says that some flags have no effect, if they were given. when completes the sentence.
func warnOfFlags(cmd *cobra.Command, when string, names ...string) {
	for _, name := range names {
		if cmd.Flags().Changed(name) {
			printWarnings([]string{"--" + name + " has no effect " + when})
		}
	}
}
