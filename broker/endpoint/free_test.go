package endpoint

import (
	"fmt"
	"net"
	"runtime"
	"testing"
)

// Ports that are found are different, can be listened on, and are none of those that anybody is given.
func TestFreePorts(t *testing.T) {
	const n = 50
	ports, err := FreePorts(n)
	if err != nil || len(ports) != n {
		t.Fatalf("%v, %v", ports, err)
	}
	seen := make(map[int]bool)
	for _, p := range ports {
		if seen[p] || p < freeLow || p >= freeHigh {
			t.Errorf("%d is among %v", p, ports)
		}
		seen[p] = true
		udp, err := net.ListenPacket("udp", fmt.Sprint("127.0.0.1:", p))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = udp.Close() }() // nothing was sent
	}
}

// A port that nobody listens on yet is not returned again. Without claims, 400 ports would repeat about seven times.
func TestFreePortsDoNotRepeat(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has abstract sockets")
	}
	seen := make(map[int]bool)
	for range 400 {
		ports, err := FreePorts(1)
		if err != nil || seen[ports[0]] || ports[0]%2 != 0 {
			t.Fatalf("%v, %v after %d ports", ports, err, len(seen))
		}
		seen[ports[0]] = true
	}
}
