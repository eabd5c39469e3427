package main

import (
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"weida/broker/api/status"
	"weida/cmd/weida/internal/messages"
)

// searchFlags are the conditions of a search.
type searchFlags struct {
	cmd                        *cobra.Command
	group                      string
	headers, contains, matches []string
}

func addSearchFlags(cmd *cobra.Command) *searchFlags {
	f, set := &searchFlags{cmd: cmd}, cmd.Flags()
	set.StringVar(&f.group, "group", "", "only the messages of the message group `NAME`")
	set.StringArrayVar(&f.headers, "header", nil, "only the messages with the header `KEY=VALUE`; repeatable")
	set.StringArrayVar(&f.contains, "contains", nil, "only the messages whose body contains `TEXT`; repeatable")
	set.StringArrayVar(&f.matches, "matches", nil, "only the messages whose body matches the RE2 `PATTERN`; repeatable")
	return f
}

// query returns the conditions, and whether there are any.
func (f *searchFlags) query() (q status.SearchQuery, given bool, _ error) {
	for name, values := range map[string][]string{"group": {f.group}, "contains": f.contains, "matches": f.matches} {
		if slices.Contains(values, "") && f.cmd.Flags().Changed(name) {
			return q, false, fmt.Errorf("--%s is empty, and would select every message; nothing was done", name)
		}
	}
	q.Group = []byte(f.group)
	q.AddBodyConditions(f.contains, f.matches)
	for _, h := range f.headers {
		q.Headers = append(q.Headers, []byte(h))
	}
	return q, len(f.group)+len(f.headers)+len(f.contains)+len(f.matches) > 0, nil
}

// historyFlags adds the conditions and --last to a command that has --from.
func historyFlags(cmd *cobra.Command) func() (messages.Selector, error) {
	conditions := addSearchFlags(cmd)
	last := cmd.Flags().Uint64("last", 0, "in place of --from: start with the newest `N` messages that match")
	return func() (messages.Selector, error) {
		query, _, err := conditions.query()
		if cmd.Flags().Changed("last") && (*last == 0 || cmd.Flags().Changed("from")) {
			err = errors.New("--last must be at least 1, and takes the place of --from; nothing was done")
		}
		return messages.Selector{Query: query, Last: *last}, err
	}
}
