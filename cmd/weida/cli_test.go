package main

import (
	"flag"
	"fmt"
	"os"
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

const cliPage = "../../docs/reference/cli.md"

var update = flag.Bool("update", false, "write the generated parts of the command reference")

var cliHeading = regexp.MustCompile(`(?m)^## (.+)$`)

// sections are the parts of the page of the command line, by their headings.
func sections(t *testing.T) map[string]string {
	t.Helper()
	b, err := os.ReadFile(cliPage)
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
var notCommands = []string{"", "Shared flags", "Exit status", "Files of dev", "Doctor checks"}

// TestCLIPage: the page has a section for every command, which begins with its usage, and no others.
func TestCLIPage(t *testing.T) {
	parts := sections(t)
	commands := leaves(t)
	content, err := os.ReadFile(cliPage)
	must(t, err)
	page := string(content)
	for name, cmd := range commands {
		text, ok := parts[name]
		if !ok {
			t.Errorf("the page has no section %q", name)
			continue
		}
		heading := "\n## " + name + "\n\n"
		want := heading + usageLine(cmd)
		if *update {
			first, _, _ := strings.Cut(strings.TrimLeft(text, "\n"), "\n")
			page = strings.Replace(page, heading+first+"\n", want, 1)
		}
		if !strings.Contains(page, want) {
			t.Errorf("the section %q does not begin with the command's usage; run this test with -update", name)
		}
	}
	if *update {
		must(t, os.WriteFile(cliPage, []byte(page), 0o644))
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

// usageLine returns the usage and the summary of a command as Markdown.
func usageLine(cmd *cobra.Command) string {
	summary := strings.ToLower(cmd.Short[:1]) + cmd.Short[1:]
	return fmt.Sprintf("`%s %s`: %s.\n", cmd.Parent().CommandPath(), cmd.Use, summary)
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

func TestHelpEndsWithDetails(t *testing.T) {
	for name, details := range helpDetails {
		var out strings.Builder
		root := newRoot()
		addHelp(root)
		root.SetOut(&out)
		root.SetArgs(append(strings.Fields(name), "--help"))
		must(t, root.Execute())
		if !strings.HasSuffix(out.String(), details+"\n") {
			t.Errorf("the help of %s does not end with its details", name)
		}
	}
}

func TestEveryCommandIsInOneGroup(t *testing.T) {
	root := newRoot()
	addHelp(root)
	var grouped, all []string
	for _, group := range commandGroups {
		grouped = append(grouped, strings.Fields(group.commands)...)
	}
	for _, cmd := range root.Commands() {
		all = append(all, cmd.Name())
	}
	slices.Sort(grouped)
	if !slices.Equal(grouped, all) {
		t.Errorf("the help lists %v, and the commands are %v", grouped, all)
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
