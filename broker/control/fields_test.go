package control

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"weida/broker/control/extension"
	"weida/broker/control/policyfield"
)

// A field of an older version must not hide one of a newer version.
func TestPolicyNeedsItsHighestVersion(t *testing.T) {
	const future = MaxClusterVersion + 1
	fields := policyNumbers
	t.Cleanup(func() { policyNumbers = fields })
	policyNumbers = append(slices.Clone(fields), extension.Number[QueueSpec]{
		Name: "future", Version: future, Get: func(s *QueueSpec) uint64 { return s.Limits.Messages },
	})
	for name, spec := range map[string]QueueSpec{
		"no other field":    {},
		"virtual host":      {VirtualHost: "shop"},
		"ignored arguments": {IgnoredArguments: "x-queue-mode"},
		"maximum length":    {Delivery: DeliveryPolicy{MaxLength: 1}},
		"exchange":          {Delivery: DeliveryPolicy{DeadLetterExchange: "dead"}},
	} {
		spec.Limits.Messages = 1
		m := Mutation{Kind: KindQueue, Name: "shop/q", Queue: &spec}
		err := m.CheckVersion(future - 1)
		if err == nil || !strings.Contains(err.Message, fmt.Sprint("spec.future needs cluster version ", future)) {
			t.Errorf("%s: below the version, the result is %v", name, err)
		}
		if err := m.CheckVersion(future); err != nil {
			t.Errorf("%s: at the version, the result is %v", name, err)
		}
	}
}

// fieldVersions has a value for each field that needs a cluster version, as the JSON of a queue's spec.
func fieldVersions() map[string]uint32 {
	versions := map[string]uint32{
		`{"acceptedArguments":"x"}`: 9, `{"priorityLevels":1}`: 9,
		`{"delivery":{"maxAttempts":1}}`: 5, `{"replicas":3,"durability":"written"}`: 6, `{"compression":"s2"}`: 7,
		`{"deduplication":{"keys":1}}`: 7, `{"deduplication":{"window":"1s"}}`: 7, `{"lifetime":{"autoDelete":true}}`: 7,
		`{"delivery":{"deadLetterExchange":"x"}}`: 7, `{"delivery":{"ttl":"400d"}}`: 8, `{"omitDeliveryCount":true}`: 8,
		`{"virtualHost":"/"}`: 8, `{"ignoredArguments":"x"}`: 8, `{"deleteOnCancel":true}`: 9,
		`{"restoring":true}`: 10, `{"declaredArguments":"{}"}`: 11, `{"policies":"{}"}`: 11,
		`{"delays":true}`: 12, `{"isPool":true}`: 13, `{"pool":"p"}`: 13,
	}
	for _, f := range policyfield.All {
		value := map[policyfield.Kind]string{policyfield.Duration: `"1s"`, policyfield.Switch: "true"}[f.Kind]
		value = cmp.Or(value, "1")
		for _, key := range slices.Backward(strings.Split(f.Path, ".")) {
			value = fmt.Sprintf(`{%q:%s}`, key, value)
		}
		versions[value] = f.Version
	}
	return versions
}

func specOf(t *testing.T, parts ...string) *QueueSpec {
	var spec struct {
		QueueSpec
		IsPool bool // it has no JSON in a QueueSpec
	}
	for _, part := range parts {
		if err := json.Unmarshal([]byte(part), &spec); err != nil {
			t.Fatal(err)
		}
	}
	spec.QueueSpec.IsPool = spec.IsPool
	return &spec.QueueSpec
}

func TestEachPairOfFieldsNeedsTheHigherVersion(t *testing.T) {
	versions, covered := fieldVersions(), make(map[extension.Tag]bool)
	for a := range versions {
		for b := range versions {
			m := &Mutation{Verb: Apply, Kind: KindQueue, Name: "q", At: 1, Queue: specOf(t, a, b)}
			want := max(versions[a], versions[b])
			for v := FirstClusterVersion; v <= MaxClusterVersion; v++ {
				refusals := []*Error{m.CheckVersion(v)}
				hasRules := m.Queue.Delays || m.Queue.IsPool || m.Queue.Pool != "" // for its name, its spec or its pool
				if m.Validate() == nil && !hasRules {
					refusals = append(refusals, applyEncoded(&State{clusterVersion: v}, Command{Mutation: m}).Err)
				}
				for _, err := range refusals {
					if (err != nil) != (v < want) ||
						err != nil && !strings.Contains(err.Message, fmt.Sprint("needs cluster version ", want)) {
						t.Errorf("%s and %s need version %d; at version %d the result is %v", a, b, want, v, err)
					}
				}
			}
		}
		for _, f := range queueFields {
			covered[f.tag] = covered[f.tag] || f.isSet(specOf(t, a))
		}
	}
	for tag, ok := range covered {
		if !ok {
			t.Errorf("fieldVersions lacks a value for the tag %d", tag)
		}
	}
}

// Each field of a spec is stored, and an apply that changes only that field is a change.
func TestEachFieldIsStoredAndCompared(t *testing.T) {
	var spec QueueSpec
	var visit func(path string, v reflect.Value)
	visit = func(path string, v reflect.Value) {
		if v.Kind() == reflect.Struct {
			for f, value := range v.Fields() {
				visit(path+"."+f.Name, value)
			}
			return
		}
		if fill(v, new(int)); spec.Compression != "" {
			spec.Compression = CompressionS2
		}
		back, err := Decode(Command{Mutation: &Mutation{Queue: &spec}}.Append(nil))
		if err != nil || !reflect.DeepEqual(back.Mutation.Queue, &spec) || sameQueueSpec(&spec, new(QueueSpec)) {
			t.Errorf("%s needs a row in fields.go or in policyfield.All: %v", path, err)
		}
		v.SetZero()
	}
	visit("QueueSpec", reflect.ValueOf(&spec).Elem())
}

func TestFieldsRefuseWhatIsNeverWritten(t *testing.T) {
	plain := queueChange(Apply, "q").Append(nil)
	for name, command := range map[string][]byte{
		"a default":          slices.Concat(plain, []byte{31, 1, 0, 0}),
		"an unknown codec":   slices.Concat(plain, []byte{10, 2, 1, 'x', 0}),
		"a repeated field":   slices.Concat(plain, []byte{31, 1, 1, 31, 1, 1, 0}),
		"another kind's tag": slices.Concat(plain, []byte{27, 3, 1, 'x', 0, 0}),
		"no spec":            slices.Concat(queueChange(Delete, "q").Append(nil), []byte{31, 1, 1, 0}),
	} {
		if _, err := Decode(command); err == nil {
			t.Errorf("a command with %s is accepted", name)
		}
	}
	s := &State{clusterVersion: MaxClusterVersion}
	applyEncoded(s, queueChange(Apply, "q"))
	for block, valid := range map[string]bool{
		"\x1f\x01\x01\x00": true, "\x1f\x01\x02\x00": false, "\x1f\x02\x01\x01\x00": false,
		"\x1f\x01\x01\x1f\x01\x01\x00": false,
	} {
		if _, err := Restore(append(s.Snapshot(), block...)); (err == nil) != valid {
			t.Errorf("a snapshot with the block %x: %v", block, err)
		}
	}
}
