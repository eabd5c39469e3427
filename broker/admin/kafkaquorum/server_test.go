package kafkaquorum

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"weida/broker/api/status"
)

func startServer(t *testing.T, o Options) *Server {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if o.Survey == nil {
		o.Survey = func(context.Context) status.Survey { return fixture().Survey() }
	}
	o.ClusterID, o.Log = func() string { return "c1" }, slog.New(slog.DiscardHandler)
	s := Serve(l, o)
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// send opens a connection and writes to it.
func send(t *testing.T, s *Server, b []byte) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", s.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if err := c.SetDeadline(time.Now().Add(2 * time.Minute)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Write(b); err != nil {
		t.Fatal(err)
	}
	return c
}

// correlationOf reads one response.
func correlationOf(t *testing.T, c net.Conn) uint32 {
	t.Helper()
	var head [8]byte
	if _, err := io.ReadFull(c, head[:]); err != nil {
		t.Fatal(err)
	}
	if _, err := io.CopyN(io.Discard, c, int64(binary.BigEndian.Uint32(head[:]))-4); err != nil {
		t.Fatal(err)
	}
	return binary.BigEndian.Uint32(head[4:])
}

func expectEnd(t *testing.T, what string, c net.Conn) {
	t.Helper()
	if n, err := c.Read(make([]byte, 1)); n > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("%s: the connection did not end: %d, %v", what, n, err)
	}
}

func TestBadRequestsEndTheirConnection(t *testing.T) {
	t.Parallel()
	s := startServer(t, Options{idle: time.Hour, transfer: time.Hour})
	cut := frameOf(quorumRequest("orders", 0), 2)
	binary.BigEndian.PutUint32(cut, uint32(len(cut)-8))
	for what, b := range map[string][]byte{
		"too large": binary.BigEndian.AppendUint32(nil, RequestBytesMax+1), "negative size": {255, 255, 255, 255},
		"empty": {0, 0, 0, 0}, "HTTP": []byte("GET / HTTP/1.1\r\n\r\n"), "short body": cut,
		"Produce":                   frameOf(kmsg.NewPtrProduceRequest(), 7),
		"DeleteTopics":              frameOf(&kmsg.DeleteTopicsRequest{TopicNames: []string{"orders"}}, 3),
		"DescribeQuorum 4":          frameOf(quorumRequest("orders", 0), 4),
		"DescribeCluster 3":         frameOf(kmsg.NewPtrDescribeClusterRequest(), 3),
		"DescribeTopicPartitions 1": frameOf(partitionsRequest(1, nil), 1),
	} {
		expectEnd(t, what, send(t, s, b))
	}

	// Requests that are sent together are answered in order, up to the largest size.
	largest := make([]byte, 4+RequestBytesMax)
	copy(largest, frameOf(kmsg.NewPtrApiVersionsRequest(), 99))
	binary.BigEndian.PutUint32(largest, RequestBytesMax)
	binary.BigEndian.PutUint32(largest[8:], 8)
	c := send(t, s, slices.Concat(frameOf(kmsg.NewPtrMetadataRequest(), 12), largest))
	if a, b := correlationOf(t, c), correlationOf(t, c); a != 7 || b != 8 {
		t.Errorf("responses %d and %d, want 7 and 8", a, b)
	}
	want := status.KafkaCounters{Connections: 1, ConnectionsTotal: 11, Answered: 2, Refused: 10}
	if got := s.Counters(); got != want {
		t.Errorf("counted %+v, want %+v", got, want)
	}
}

func TestTimeouts(t *testing.T) {
	t.Parallel()
	expectEnd(t, "idle", send(t, startServer(t, Options{idle: time.Millisecond, transfer: time.Hour}), nil))
	expectEnd(t, "half a request",
		send(t, startServer(t, Options{idle: time.Hour, transfer: time.Millisecond}), []byte{0, 0, 0, 9, 0}))
}

func TestSilentClientsLockNobodyOut(t *testing.T) {
	t.Parallel()
	s := startServer(t, Options{})
	first := send(t, s, nil)
	for range ConnectionsMax - 1 {
		send(t, s, nil)
	}
	correlationOf(t, send(t, s, frameOf(kmsg.NewPtrApiVersionsRequest(), 3)))
	expectEnd(t, "the longest idle connection", first)
}

func TestEvictionSparesOtherHosts(t *testing.T) {
	t.Parallel()
	var cs connections
	var ended []int
	var list []*connection
	for i := range ConnectionsMax + 1 {
		host := netip.AddrFrom4([4]byte{192, 0, 2, byte(min(i, 1))})
		if list = append(list, cs.add(host, func() { ended = append(ended, i) })); i == 5 {
			cs.touch(list[1])
		}
	}
	if !slices.Equal(ended, []int{2}) {
		t.Errorf("ended %v; 0 is of another host, and 1 has sent a request", ended)
	}
}

// A survey that waits for a node delays neither ApiVersions nor Close.
func TestWaitingSurvey(t *testing.T) {
	t.Parallel()
	begun := make(chan struct{})
	s := startServer(t, Options{Survey: func(ctx context.Context) status.Survey {
		close(begun)
		<-ctx.Done()
		return fixture().Survey()
	}})
	send(t, s, frameOf(kmsg.NewPtrMetadataRequest(), 12))
	<-begun
	c := send(t, s, frameOf(kmsg.NewPtrApiVersionsRequest(), 3))
	correlationOf(t, c)
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	expectEnd(t, "after Close", c)
}

func TestSurveysAreShared(t *testing.T) {
	t.Parallel()
	for took, reuse := range map[time.Duration]time.Duration{
		time.Millisecond: 250 * time.Millisecond, time.Second: 3 * time.Second, 2 * time.Second: 5 * time.Second,
	} {
		now, surveys := time.Unix(1, 0), 0
		c := surveyCache{lock: make(chan struct{}, 1), now: func() time.Time { return now }, take: func() *snapshot {
			now, surveys = now.Add(took), surveys+1
			return new(snapshot)
		}}
		for i, wait := range []time.Duration{0, reuse - 1, 1} {
			now = now.Add(wait)
			if _, err := c.get(t.Context()); err != nil || surveys != max(i, 1) {
				t.Errorf("a survey of %v, request %d: %d surveys, %v", took, i, surveys, err)
			}
		}
	}
}

// Reading a request and writing its response cost more than a small answer does, so they count against the budget too.
func TestSmallRequestsWaitForTheBudget(t *testing.T) {
	t.Parallel()
	const burst, more = 1000, 200 // at 1000 requests a second
	s, start := startServer(t, Options{}), time.Now()
	c := send(t, s, bytes.Repeat(frameOf(kmsg.NewPtrApiVersionsRequest(), 3), burst+more))
	for range burst + more {
		correlationOf(t, c)
	}
	if took := time.Since(start); took < more*time.Millisecond {
		t.Errorf("%d requests took only %v", burst+more, took)
	}
}
