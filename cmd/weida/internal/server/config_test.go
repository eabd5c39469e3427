package server

import (
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"weida/broker"
	"weida/cmd/weida/internal/nodefile"
	"weida/fuzz/testbed/fields"
)

func TestAMQPStopWait(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"amqp: {}": 0, "amqp: {stopWait: 2s}": 2 * time.Second, "amqp: {stopWait: 0s}": time.Nanosecond,
	} {
		var f nodefile.File
		if err := nodefile.Decode("node.yaml", []byte(text), &f); err != nil {
			t.Fatal(err)
		}
		if got := amqpListenerOf(f.AMQP).StopWait; got != want {
			t.Errorf("%q gives %v, want %v", text, got, want)
		}
	}
}

func TestConsensusSettings(t *testing.T) {
	var f nodefile.File
	text := "name: n1\nconsensus:\n  election: 3s\n  heartbeat: 300ms\n  streams: 64\n"
	if err := nodefile.Decode("node.yaml", []byte(text), &f); err != nil {
		t.Fatal(err)
	}
	want := broker.Consensus{Election: 3 * time.Second, Heartbeat: 300 * time.Millisecond, Streams: 64}
	if got := consensusOf(f.Consensus); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
}

func TestMemoryBudget(t *testing.T) {
	for size, want := range map[string]int64{"512MiB": 512 << 20, "2Gi": 2 << 30, "0": 0, "512": -1, "-1GiB": -1} {
		var f nodefile.File
		err := nodefile.Decode("n1.yaml", []byte("name: n1\ndata: d\nlisten: 127.0.0.1:0\nmemory: "+size), &f)
		c, invalid := Config(&f, "n1.yaml")
		if err == nil {
			err = invalid
		}
		refused := err != nil && strings.Contains(err.Error(), "memory")
		if refused != (want < 0) || !refused && (err != nil || c.Memory != want) {
			t.Errorf("%s: got %d, %v", size, c.Memory, err)
		}
	}
}

func TestSeedWithAdvertise(t *testing.T) {
	moved := nodefile.File{Name: "n1", Advertise: "b:2", Seeds: []nodefile.Seed{{Name: "n1", Address: "a:1"}}}
	if got := seedsOf(&moved)[0].Address; got != moved.Advertise {
		t.Errorf("a seed with advertise has the address %s", got)
	}
}

func TestHTTPSListener(t *testing.T) {
	f := nodefile.File{
		HTTPS: ":8443", Issuer: "i",
		Certificate: &nodefile.Certificate{Chain: "c", Key: "/k"}, HTTPSAdvertise: "MQ.test:443",
	}
	want := broker.HTTPSListener{Listen: ":8443", Advertise: "mq.test:443", Chain: "n1/c", Key: "/k"}
	if got := HTTPSListener(&f, "n1/node.yaml"); got != want {
		t.Errorf("got %+v", got)
	}
}

func TestEverySettingReachesTheNode(t *testing.T) {
	config := filepath.Join(t.TempDir(), "node.yaml")
	plain := nodefile.File{Name: "n1", Data: "data", Trust: []nodefile.TrustedKey{}}
	usual, err := Config(&plain, config)
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range fields.Paths[nodefile.File]() {
		f := plain
		fields.Change(&f, path)
		c, err := Config(&f, config)
		c.Trust = usual.Trust // a pointer; a changed entry is refused
		if err == nil && reflect.DeepEqual(c, usual) {
			t.Errorf("%s is accepted, and does not reach the node", path)
		}
	}
}
