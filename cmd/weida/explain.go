package main

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"weida/broker/api/wording"
	"weida/broker/wire"
	"weida/internal/lists"
	"weida/internal/text/spelling"
)

func newExplain() *cobra.Command {
	return &cobra.Command{
		Use:     "explain [CODE]",
		Short:   "explain an error code: its cause, effect on data and remedy",
		Example: "  weida explain E1003\n  weida explain not_offered\n  weida explain",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				for _, i := range wire.Codes {
					fmt.Printf("E%d  %-20s %s\n", uint64(i.Code), i.Name, i.Meaning)
				}
				return nil
			}
			i, ok := lookup(args[0])
			if near := nearestCode(args[0]); !ok && near != "" {
				return fmt.Errorf("unknown error code %q; did you mean `%s explain %s`?", args[0], wording.Self(), near)
			}
			if !ok {
				return fmt.Errorf("unknown error code %q; `%s explain` lists all codes", args[0], wording.Self())
			}
			fmt.Printf("E%d %s\n\nWhat happened:  %s\nYour data:      %s\nWhat to do:     %s\nRetry:          %s\n",
				uint64(i.Code), i.Name, i.Meaning, i.Effect, i.Remedy, i.Retry)
			return nil
		},
	}
}

// lookup finds a code by its number, with or without the E, or by its name.
func lookup(s string) (wire.Info, bool) {
	if n, err := strconv.ParseUint(strings.TrimPrefix(strings.ToUpper(s), "E"), 10, 64); err == nil {
		return wire.Lookup(wire.Code(n))
	}
	return lists.Lookup(wire.Codes, func(i wire.Info) bool { return i.Name == s })
}

// nearestCode returns the code name closest to word, or "".
func nearestCode(word string) string {
	names := lists.Map(wire.Codes, func(code wire.Info) string { return code.Name })
	if i := spelling.Nearest(word, names); i >= 0 {
		return names[i]
	}
	return ""
}
