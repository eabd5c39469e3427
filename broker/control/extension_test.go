package control

import (
	"slices"
	"strings"
	"testing"

	"weida/broker/control/extension"
	"weida/internal/varint"
)

func TestExtensionFields(t *testing.T) {
	rules := uint64(5)
	fields := []extensionField{{
		tag: 3, name: "rules",
		write: func(add func([]byte)) { add(varint.Append(nil, rules)) },
		read:  func(d *decoder) { rules = d.Uint() },
	}}
	block := appendExtensions(nil, fields)
	table := func() []extensionField { return fields }
	rules = 0
	if err := decodeExtensions(new(newDecoder(block)), table); err != nil || rules != 5 {
		t.Errorf("block %x decodes to %d, %v", block, rules, err)
	}
	for block, want := range map[string]string{
		"\x03\x01\x05\x03\x01\x05\x00": "rules (field 3): the field is repeated",
		"\x03\x02\x05\x05\x00":         "rules (field 3): bytes left over",
	} {
		if err := decodeExtensions(new(newDecoder([]byte(block))), table); err == nil || err.Error() != want {
			t.Errorf("block %x: %v, want %s", block, err, want)
		}
	}
}

func TestTagsAreUnique(t *testing.T) {
	for _, fields := range [][]extensionField{new(State).extensions(), (&Command{Mutation: &Mutation{}}).extensions()} {
		seen := make(map[extension.Tag]bool)
		for _, f := range fields {
			if seen[f.tag] {
				t.Errorf("two fields have the tag %d", f.tag)
			}
			seen[f.tag] = true
		}
	}
}

func TestUnknownExtensionIsRefused(t *testing.T) {
	const want = "extension field 255 is unknown"
	block := []byte{255, 1, 1, 0}
	command := Command{Gone: &Gone{Kind: KindQueue, UID: 1, Replica: 1}}.Append(nil)
	if _, err := Decode(slices.Concat(command, block)); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("command: %v", err)
	}
	s := &State{clusterVersion: MaintenanceVersion}
	if _, err := Restore(slices.Concat(s.Snapshot(), block)); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("snapshot: %v", err)
	}
}
