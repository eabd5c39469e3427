package recovery

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"weida/broker/internal/datadir"
	"weida/fsync"
)

// storedRecord is the content of RecordFile in format 1, without its digest.
const storedRecord = `{"format":1,"plan":{"id":"p","survivors":[{"name":"n1","number":2,"key":"k1","address":"h:1",` +
	`"voter":true,"disk":"d2"}],"control":{"name":"control","id":1,"keep":"n1"},` +
	`"queues":[{"name":"queue/q","id":9,"keep":"n1"}]},"fence":{"keys":["k2"],"disks":["d1"]},` +
	`"own":{"format":1,"key":"k1","disk":"d1","logs":[{"group":1,"term":2,"index":3}]},` +
	`"term":4,"index":5,"registry":"Bg==","done":7}`

func TestStoredRecord(t *testing.T) {
	dir := datadir.Dir{FS: fsync.OS(), Path: t.TempDir()}
	read := func(sealed []byte) (*Record, error) {
		if err := dir.Write(RecordFile, sealed); err != nil {
			t.Fatal(err)
		}
		return ReadRecord(dir)
	}
	want := &Record{
		Format: 1, Term: 4, Index: 5, Registry: []byte{6}, Done: 7,
		Plan: Plan{
			ID: "p", Survivors: []Member{{Name: "n1", Number: 2, Key: "k1", Address: "h:1", Voter: true, Disk: "d2"}},
			Control: Group{Name: "control", ID: 1, Keep: "n1"}, Queues: []Group{{Name: "queue/q", ID: 9, Keep: "n1"}},
		},
		Fence: Fence{Keys: []string{"k2"}, Disks: []string{"d1"}},
		Own:   &Survey{Format: 1, Key: "k1", Disk: "d1", Logs: []Log{{Group: 1, Term: 2, Index: 3}}},
	}
	sealed := datadir.Seal([]byte(storedRecord))
	if got, err := read(sealed); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("it reads %+v: %v", got, err)
	}
	if _, err := read(sealed[:len(sealed)-1]); !errors.Is(err, ErrDamagedRecord) {
		t.Errorf("a record that is cut short: %v", err)
	}
	// A later format may change any field, and must not pass for damage, which a start ignores.
	if _, err := read(datadir.Seal([]byte(`{"format":2,"plan":"other"}`))); err == nil ||
		!strings.Contains(err.Error(), "has format 2") {
		t.Errorf("a later format: %v", err)
	}
}
