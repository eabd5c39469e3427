//go:build system

package clients

import (
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/fuzz/testbed/issuer"
	"weida/fuzz/testbed/tier"
	"weida/internal/host/wait"
)

// Each worker is idle for two lifetimes of a token, and then holds a message for two more.
var ssoWorkers = map[string]string{"python": `
import threading, time, weida
from pathlib import Path
client, stop = weida.Client("shop", token=Path("jwt").read_text), threading.Event()
def handle(job):
    time.sleep(20)
    print("attempt", job.attempt)
    stop.set()
threading.Timer(20, client.publish, ["jobs", "x"]).start()
client.work("jobs", handle, ack_timeout=10, stop=stop)
`, "node": `
import { readFile } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "weida";
const [client, stop] = [new Client("shop", { getToken: () => readFile("jwt", "utf8") }), new AbortController()];
sleep(20_000).then(() => client.publish("jobs", "x"));
await client.work("jobs", async (job) => {
  await sleep(20_000);
  console.log("attempt " + job.attempt);
  stop.abort();
}, { ackTimeoutMs: 10_000, signal: stop.signal }); // stop= tells place.run that the program ends by itself
`}

// A file is replaced before its JWT ends, as Kubernetes does it for a service account.
func TestWorkersOutlastTheirJWTs(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, l := range languages {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			c, provider := startCluster(t, 1), issuer.Start(t)
			c.create(t, "jobs", control.QueueSpec{})
			spec := provider.Spec(issuer.Rule("/kubernetes.io/namespace", "shop", "shop"))
			_, err := c.api.Apply(t.Context(), adminclient.NewManifest(control.KindIssuer, "kubernetes", *spec),
				adminclient.ChangeOptions{})
			must(t, err)
			p := c.inCheckout(t, l)
			replace := func() {
				token := provider.Token(issuer.Claims{
					"sub": "system:serviceaccount:shop:worker", "kubernetes.io": issuer.Claims{"namespace": "shop"},
					"aud": []string{issuer.Audience}, "exp": time.Now().Add(10 * time.Second).Unix(),
				})
				write(t, filepath.Join(p.dir, "next"), token)
				must(t, os.Rename(filepath.Join(p.dir, "next"), filepath.Join(p.dir, "jwt")))
			}
			replace()
			var replacing sync.WaitGroup
			stop := make(chan struct{})
			replacing.Go(func() { wait.Every(stop, time.Second, replace) })
			defer replacing.Wait()
			defer close(stop)
			p.run(t, ssoWorkers[l.name], "attempt 1")
		})
	}
}
