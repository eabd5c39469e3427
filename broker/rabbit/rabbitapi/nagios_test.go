//go:build full

package rabbitapi_test

import (
	"encoding/json"
	"net"
	"testing"
)

// check_rabbitmq_server fails if one of these figures is 0 or absent.
func TestNodeHasTheFiguresThatNagiosNeeds(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0") // the sockets of a node in virtual time are simulated
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	run(t, 3, func(r rig) {
		var fields map[string]json.Number
		const columns = "mem_used,mem_limit,proc_used,proc_total,fd_used,fd_total,sockets_used,sockets_total"
		body := r.ask("root", "GET nodes/rabbit@n2?columns="+columns).body
		r.Check(json.Unmarshal([]byte(body), &fields))
		for used, limit := range map[string]string{
			"mem_used": "mem_limit", "proc_used": "proc_total", "fd_used": "fd_total", "sockets_used": "sockets_total",
		} {
			for _, name := range []string{used, limit} {
				if n, err := fields[name].Int64(); err != nil || n <= 0 {
					r.T.Errorf("%s is not positive in %s", name, body)
				}
			}
		}
	})
}

// check_rabbitmq_objects counts the items of this list.
func TestChannelsAreListed(t *testing.T) {
	run(t, 3, func(r rig) {
		r.addOwner("bank")
		r.ask("root", "GET channels").is(`[]`)
		a := r.connect("root", "shop")
		for range 2 {
			_, err := a.conn.Channel()
			r.Check(err)
		}
		r.Check(a.ch.Close())
		r.connect("bank", "bank")
		r.ask("root", "GET vhosts/shop/channels?columns=number,user").is(
			`[{"number":2,"user":"root"},{"number":3,"user":"root"}]`)
		r.ask("root", "GET channels").has(200, ` (3)","number":3,`, `"vhost":"bank"`, `"connection_details":{"name":"`)
		r.ask("bank", "GET channels?columns=number,vhost").is(`[{"number":1,"vhost":"bank"}]`)
	})
}
