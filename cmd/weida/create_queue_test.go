package main

import (
	"encoding/json"
	"strings"
	"testing"
	"text/tabwriter"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/control/policyfield"
)

// Each plain field gets from its flag into the spec, and from there into the output of describe.
func TestPlainFieldsHaveFlagsAndAreDescribed(t *testing.T) {
	for _, f := range policyfield.All {
		value := map[policyfield.Kind]struct {
			given, shown string
			stored       uint64
		}{
			policyfield.Count: {"7", "7", 7}, policyfield.Size: {"2KiB", "2.0 KiB", 2048},
			policyfield.Duration: {"3s", "3s", 3e9}, policyfield.Switch: {"true", "", 1},
		}[f.Kind]
		var flags queueFlags
		must(t, flags.define().Set(f.Flag(), value.given))
		encoded, err := flags.encode()
		must(t, err)
		var spec control.QueueSpec
		must(t, json.Unmarshal(encoded, &spec))
		if policyfield.At[control.QueueSpec](f.Path).Get(&spec) != value.stored || flags.firstGiven() != f.Flag() {
			t.Errorf("--%s=%s gives %s", f.Flag(), value.given, encoded)
		}
		var out strings.Builder
		s := sheet{tabwriter.NewWriter(&out, 0, 8, 2, ' ', 0)}
		s.queue(new(adminclient.Resource), spec)
		must(t, s.w.Flush())
		if want := strings.Replace(f.Phrase, "%s", value.shown, 1); !strings.Contains(out.String(), want) {
			t.Errorf("describe lacks %q:\n%s", want, &out)
		}
	}
}

func TestCreateSendsOnlyGivenFlags(t *testing.T) {
	for args, want := range map[string]string{
		"": `{}`, "--replicas=1": `{"replicas":1}`, "--pool=p": `{"pool":"p"}`,
		"--compression=none --ttl=1s": `{"compression":"none","delivery":{"ttl":"1s"}}`,
	} {
		var flags queueFlags
		must(t, flags.define().Parse(strings.Fields(args)))
		if got, err := flags.encode(); err != nil || string(got) != want {
			t.Errorf("%q gives %s, %v", args, got, err)
		}
	}
}
