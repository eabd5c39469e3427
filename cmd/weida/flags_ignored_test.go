package main

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func TestNoRepeatedFlagIsIgnored(t *testing.T) {
	commands := leaves(t)
	for name, cmd := range commands {
		cmd.InheritedFlags() // adds them to Flags
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			args := []string{"--" + f.Name + "=1", "--" + f.Name + "=0"}
			warnings, err := ignoredFlags(cmd, args)
			if list, repeatable := f.Value.(pflag.SliceValue); repeatable {
				must(t, cmd.ParseFlags(args))
				if len(list.GetSlice()) != 2 || warnings != nil || err != nil {
					t.Errorf("%s %s gives %q, %q, %v", name, args, list.GetSlice(), warnings, err)
				}
			} else if !strings.Contains(fmt.Sprint(warnings, err), "--"+f.Name+" is given more than once") {
				t.Errorf("%s %s gives %q, %v", name, args, warnings, err)
			}
		})
	}
	for name, flags := range conditionFlags {
		for _, flag := range flags {
			_, same := ignoredFlags(commands[name], []string{"--" + flag, "1", "--" + flag, "1"})
			_, other := ignoredFlags(commands[name], []string{"--" + flag, "1", "--" + flag, "2"})
			if same != nil || other == nil {
				t.Errorf("%s --%s gives %v for equal values, and %v for others", name, flag, same, other)
			}
		}
	}
}

func TestEveryFlagOfCreateReachesItsSpec(t *testing.T) {
	samples := map[string]string{"bool": "true", "duration": "7s"}
	build := func(kind string, args ...string) (*cobra.Command, string) {
		cmd, f := new(cobra.Command), new(createFlags)
		f.add(cmd)
		must(t, cmd.ParseFlags(args))
		all, err := f.manifests(cmd, []string{kind, "x"})
		if err != nil {
			return cmd, err.Error()
		}
		return cmd, string(all[0].Spec)
	}
	for _, kind := range []string{"queue", "exchange"} {
		cmd, plain := build(kind)
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if _, got := build(kind, "--"+f.Name+"="+cmp.Or(samples[f.Value.Type()], "7")); got == plain {
				t.Errorf("create %s accepts --%s, and sends the same spec", kind, f.Name)
			}
		})
	}
}

// untriedFlags have an effect only after a failure, or with a live AMQP client.
var untriedFlags = []string{"backup allow-stale", "quorum recover survey"}

// Nothing else notices a flag that is parsed and never read. Commands that share a flag's definition share its test.
func TestEveryFlagIsTried(t *testing.T) {
	var lines []string
	for _, glob := range []string{"testdata/script/*.txt", "*_test.go"} {
		files, err := filepath.Glob(glob)
		must(t, err)
		for _, file := range files {
			text, err := os.ReadFile(file)
			must(t, err)
			lines = append(lines, strings.Split(string(text), "\n")...)
		}
	}
	tried, users := make(map[string]bool), make(map[string][]string)
	for name, cmd := range leaves(t) {
		own := slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return !strings.Contains(line, cmd.Name()) })
		text := strings.Join(own, "\n") + "\n"
		cmd.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
			given := regexp.MustCompile(`(--` + f.Name + `| -` + cmp.Or(f.Shorthand, f.Name) + `)[^\w-]`)
			id := "--" + f.Name + " (" + f.Usage + ")"
			tried[id] = tried[id] || f.Hidden || name == "create" || slices.Contains(untriedFlags, name+" "+f.Name) ||
				given.MatchString(text)
			users[id] = append(users[id], name)
		})
	}
	for id, commands := range users {
		if !tried[id] {
			t.Errorf("no test gives %s the flag %s; check its effect in testdata/script", commands, id)
		}
	}
}

func TestFlagsReachTheirRequests(t *testing.T) {
	t.Parallel()
	requests := make(chan string, 100)
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		requests <- fmt.Sprintln(r.Method, r.URL, string(body))
		w.WriteHeader(http.StatusBadRequest)
	}))
	defer api.Close()
	s := newSite(t)
	contextFile := s.write("context.yaml", "admin: "+api.URL+"\n")
	for command, want := range map[string]string{
		"close consumer q w --from 127.0.0.7":               `"from":"127.0.0.7"`,
		"close connection n1/1 --reason hung":               `"reason":"hung"`,
		"remove q --offset 1 --term 7 --skip-held":          `"term":7,"skipHeld":true`,
		"client revoke shop --take-over":                    "takeOver=1",
		"rebalance --stop":                                  "DELETE",
		"node add n2 --fingerprint f --address 127.0.0.7:1": `"address":"127.0.0.7:1"`,
	} {
		_, output := s.try(append(strings.Fields(command), "--context", contextFile)...)
		var sent string
		for len(requests) > 0 {
			sent += <-requests
		}
		if !strings.Contains(sent, want) {
			t.Errorf("%s has sent %q, which lacks %s\n%s", command, sent, want, output)
		}
	}
}
