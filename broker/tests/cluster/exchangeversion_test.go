package cluster_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/internal/admin/adminclient"
	"weida/internal/testbed/inprocess"
	"weida/internal/testbed/virtual"
)

// While one member is older, a change that concerns exchanges is refused with the remedy. It works after the upgrade.
func TestExchangesWaitForTheLastMember(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const old = control.MaintenanceVersion - 1
		r := rig.NewCluster(t, 3, inprocess.AdminPort, rig.AtVersion(old))
		r.MakeQueue("q", control.QueueSpec{})
		for node := range 3 {
			r.Until("the version rises", func() bool { return rig.ClusterVersionOf(r.Nodes[node]) == old })
		}
		for node := range 2 {
			rig.SupportVersion(&r.Configs[node], rig.Newest)
			r.Restart(node)
		}
		r.MakeQueue("later", control.QueueSpec{})
		const bindings = `{"bindings":[{"queue":"q"}]}`
		client := fmt.Sprintf(`{"spec":{"fingerprint":%q,"exchanges":{"publish":["x"]}}}`, r.Identity("app").Fingerprint())
		var requests sync.WaitGroup // some wait for the version before they are refused
		for _, change := range [][3]string{
			{"PUT", "/v1/exchanges/x", `{"spec":{}}`},
			{"POST", "/v1/exchanges/x/bindings", bindings},
			{"POST", "/v1/exchanges/x/unbind", bindings},
			{"PUT", "/v1/clients/app", client},
		} {
			for _, query := range []string{"", "?dryRun=1"} {
				requests.Go(func() {
					path := change[1] + query
					res, err := r.Admin(0).Do(r.Ctx, adminclient.Request{Method: change[0], Path: path, Body: []byte(change[2])})
					if res.Status != http.StatusConflict || !strings.Contains(string(res.Body), "cluster version 7") ||
						!strings.Contains(string(res.Body), "start every member with this build") {
						t.Errorf("%s: %d %s, %v", path, res.Status, res.Body, err)
					}
				})
			}
		}
		requests.Wait()

		rig.SupportVersion(&r.Configs[2], rig.Newest)
		r.Restart(2)
		r.AwaitNewestVersion()
		r.MakeExchange("x", control.ExchangeFanout, control.Binding{Queue: "q"})
		r.Until("the upgraded member routes", func() bool {
			route, err := r.Admin(2).Route(r.Ctx, "x", "")
			return err == nil && route.Routable
		})
	})
}
