package main

import (
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"weida/internal/input"
)

// decimalFlags makes the integer flags of all commands read numbers as files do. pflag alone reads 0100 as 64.
func decimalFlags(cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		decimalFlags(sub)
	}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if t := f.Value.Type(); strings.HasPrefix(t, "int") || strings.HasPrefix(t, "uint") {
			f.Value = decimalValue{f.Value}
		}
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
