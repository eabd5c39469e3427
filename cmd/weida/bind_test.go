package main

import (
	"testing"

	"weida/cmd/weida/internal/exit"
	"weida/fuzz/testbed/tier"
)

// TestClientBindsWithItsOwnKey needs the api port, which the nodes of the scripts lack.
func TestClientBindsWithItsOwnKey(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newSite(t)
	s.run(0, "", "init --out c n1="+s.address())
	s.serve("c/n1", "")
	s.run(0, "", "status --wait healthy")
	s.until("would be created", 1, "create exchange orders --dry-run") // the cluster version has risen
	for _, command := range []string{
		"create exchange orders", "create queue billing", "create queue audit", "bind orders audit --key k",
		"client add shop --publish-exchange orders",
		"client add app --consume-exchange orders --admin-exchange orders --admin billing",
	} {
		s.run(0, "", command)
	}
	s.run(exit.Refused, "E1201", "--context shop bind orders billing --key k")
	s.run(exit.Refused, "E1201", "--context shop delete exchange orders")
	s.run(exit.Refused, "E1201", "--context app bind orders audit --key other")
	s.run(exit.Refused, "E1201", "--context app unbind orders audit --key k")
	s.run(0, "bound", "--context app bind orders billing --key k")
	s.run(0, "only queues on which you have no permission", "--context shop route orders k")

	// The client's export names itself as a creator, and lacks the binding that it may not see. That one stays.
	exported := s.write("exported.yaml", s.run(0, "createdBy", "--context app get exchange orders -o yaml"))
	s.run(0, "unchanged", "--context app apply -f "+exported)
	named := s.write("named.yaml", `{kind: Exchange, metadata: {name: orders},
  spec: {bindings: [{queue: billing, key: k}, {queue: billing, key: new, createdBy: [app]}]}}`)
	s.run(0, "configured", "--context app apply -f "+named)
	s.run(0, "audit\nbilling\n", "route orders k")

	s.run(0, "", "client revoke app --stop")
	s.until("no: it was made by client app, which does not exist", 2, "get exchange orders")
}
