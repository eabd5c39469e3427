package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"weida/cmd/weida/internal/exit"
)

// leaves returns the runnable commands, without cobra's built-in ones.
func leaves(t *testing.T) map[string]*cobra.Command {
	t.Helper()
	all := make(map[string]*cobra.Command)
	var walk func(*cobra.Command)
	walk = func(cmd *cobra.Command) {
		if !cmd.HasSubCommands() || cmd.Example != "" { // dev does something itself
			all[strings.TrimPrefix(cmd.CommandPath(), "weida ")] = cmd
		}
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
	}
	walk(newRoot())
	return all
}

var (
	cliHeading = regexp.MustCompile(`(?m)^## (.+)$`)
	cliFlagRow = regexp.MustCompile("(?m)^\\| (`-[^|]+) \\| (.+) \\|$")
	cliFlag    = regexp.MustCompile("(?:`-(\\w)`, )?`--([a-z-]+)(?: ([A-Z=]+))?`")
	cliDefault = regexp.MustCompile("default `([^`]+)`$")
	cliCode    = regexp.MustCompile("`([^`]+)`")
)

// sections are the parts of the page of the command line, by their headings.
func sections(t *testing.T) map[string]string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("..", "..", "docs", "reference", "cli.md"))
	must(t, err)
	text := string(b)
	parts := make(map[string]string)
	heads := cliHeading.FindAllStringSubmatchIndex(text, -1)
	for i, h := range heads {
		end := len(text)
		if i+1 < len(heads) {
			end = heads[i+1][0]
		}
		parts[text[h[2]:h[3]]] = text[h[1]:end]
	}
	parts[""] = text[:heads[0][0]]
	return parts
}

// notCommands are the sections that are about no command.
var notCommands = []string{"", "Shared flags", "Exit status", "Errors", "Files of dev"}

// TestCLIPage: the page has a section for every command with every flag as it is, and no others.
func TestCLIPage(t *testing.T) {
	parts := sections(t)
	commands := leaves(t)
	shared := sharedFlags(t, parts["Shared flags"], commands)
	for name, cmd := range commands {
		text, ok := parts[name]
		if !ok {
			t.Errorf("the page has no section %q", name)
			continue
		}
		use := strings.TrimSuffix(cmd.CommandPath(), " "+cmd.Name()) + " " + strings.SplitN(cmd.Use, " ", 2)[0]
		if !strings.Contains(text, "`"+use) {
			t.Errorf("%s: the page does not show `%s …`", name, use)
		}
		want, got := flagsOf(cmd), append(flagsIn(text), shared[name]...)
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("%s: the page has the flags\n%s\nthe command has\n%s", name, strings.Join(got, "\n"),
				strings.Join(want, "\n"))
		}
	}
	for name := range parts {
		if commands[name] == nil && !slices.Contains(notCommands, name) {
			t.Errorf("the page has a section %q, there is no such command", name)
		}
	}
	for _, cmd := range newRoot().Commands() {
		if !strings.Contains(parts[""], "[`"+cmd.Name()+"`]") {
			t.Errorf("the page's list has no %s", cmd.Name())
		}
	}
}

// usageFlag finds a flag in a help text, with its shorthand and what its value is called.
var usageFlag = regexp.MustCompile(`(?m)^ +(?:-(\w), )?--([a-z-]+)(?: ([A-Z=]+))?(?: |$)`)

func flagsOf(cmd *cobra.Command) (flags []string) {
	set := cmd.LocalNonPersistentFlags()
	for _, m := range usageFlag.FindAllStringSubmatch(set.FlagUsages(), -1) {
		f := set.Lookup(m[2])
		if f == nil || f.Name == "help" {
			continue
		}
		def := f.DefValue
		if slices.Contains([]string{"false", "0", "0s", "[]"}, def) { // the page states no such default
			def = ""
		}
		flags = append(flags, fmt.Sprintf("-%s --%s %s %s", m[1], m[2], m[3], def))
	}
	slices.Sort(flags)
	return flags
}

// flagsIn returns the flags in the first column of a text's tables, each with the default that ends its row.
func flagsIn(text string) (flags []string) {
	for _, row := range cliFlagRow.FindAllStringSubmatch(text, -1) {
		def := ""
		if m := cliDefault.FindStringSubmatch(row[2]); m != nil {
			def = m[1]
		}
		for _, m := range cliFlag.FindAllStringSubmatch(row[1], -1) {
			flags = append(flags, fmt.Sprintf("-%s --%s %s %s", m[1], m[2], m[3], def))
		}
	}
	return flags
}

// sharedFlags returns the flags that the table of shared flags gives each command. "node …" means all below node.
func sharedFlags(t *testing.T, table string, commands map[string]*cobra.Command) map[string][]string {
	t.Helper()
	flags := make(map[string][]string)
	for _, row := range cliFlagRow.FindAllStringSubmatch(table, -1) {
		list, _, _ := strings.Cut(row[2], " | ")
		named := make(map[string]bool)
		for _, m := range cliCode.FindAllStringSubmatch(list, -1) {
			before := len(named)
			prefix, below := strings.CutSuffix(m[1], "…")
			for name := range commands {
				if name == m[1] || below && strings.HasPrefix(name, prefix) {
					named[name] = true
				}
			}
			if len(named) == before {
				t.Errorf("%s: there is no command %q", row[1], m[1])
			}
		}
		for name := range commands {
			if named[name] != strings.HasPrefix(list, "all except") {
				flags[name] = append(flags[name], flagsIn(row[0])...)
			}
		}
	}
	return flags
}

// TestHelp: every command says what it does, shows an example that names it, and its examples parse.
func TestHelp(t *testing.T) {
	for name, cmd := range leaves(t) {
		if cmd.Short == "" || cmd.Example == "" {
			t.Errorf("%s has no description or no example", name)
		}
		shown := false
		for line := range strings.Lines(cmd.Example) {
			line, _, _ = strings.Cut(line, "#")
			for part := range strings.SplitSeq(line, "|") {
				words := strings.Fields(strings.ReplaceAll(part, "'", ""))
				if len(words) == 0 || words[0] != "weida" {
					continue
				}
				found, rest, err := newRoot().Find(words[1:])
				if err == nil {
					err = found.ParseFlags(rest)
				}
				if err == nil {
					err = found.ValidateArgs(found.Flags().Args())
				}
				if err != nil {
					t.Errorf("%s: %s: %v", name, strings.TrimSpace(part), err)
				}
				shown = shown || found != nil && found.CommandPath() == cmd.CommandPath()
			}
		}
		if !shown {
			t.Errorf("%s: its examples do not show it", name)
		}
	}
}

// TestExitStatusPage: the page names the statuses that there are.
func TestExitStatusPage(t *testing.T) {
	text := sections(t)["Exit status"]
	var got []string
	for _, m := range regexp.MustCompile(`(?m)^\| (\d+) \|`).FindAllStringSubmatch(text, -1) {
		got = append(got, m[1])
	}
	want := fmt.Sprint([]int{
		0, exit.Usage, exit.Unreachable, exit.Refused, exit.Indeterminate, exit.Below, exit.Partial,
		exit.Unhealthy, exit.Storage, exit.Displaced,
	})
	if fmt.Sprint(got) != want {
		t.Errorf("the page has %v, there are %s", got, want)
	}
}
