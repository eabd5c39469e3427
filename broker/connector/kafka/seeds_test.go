package kafka

import (
	"net"
	"strings"
	"testing"
)

// A frozen broker accepts connections and never answers. The cluster no longer lists it, but the address still does.
func TestFrozenSeedIsLeftOut(t *testing.T) {
	t.Parallel()
	frozen, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { must(t, frozen.Close()) })
	r := newRig(t, 1, nil)
	r.address = strings.Replace(r.address, "://", "://"+frozen.Addr().String()+",", 1)
	for range 30 { // franz-go begins with a random seed
		must(t, r.send(r.sink(nil), text("a"))[0])
	}
	r.expect(r.source(nil), strings.Repeat("a ", 29)+"a")
}
