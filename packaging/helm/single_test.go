//go:build full

package helm_test

import (
	"fmt"
	"testing"

	"weida/fuzz/testbed/kube"
	"weida/fuzz/testbed/tier"
)

// TestSingleNodeGrows upgrades a single node under Celery without TLS, grows it to three, and then loses
// volumes: its own, and those of a majority. It also loses Secrets, and changes its user.
func TestSingleNodeGrows(t *testing.T) {
	tier.Long(t, tier.Root)
	t.Parallel()
	archive := buildImage(t)
	c := kube.Start(t)
	c.LoadImage(t, archive, testImage, nextImage)
	r := newRelease(t, c, "mq", chartBeside(t, archive))
	r.set["config.amqp.plaintext"], r.set["replicas"] = "true", "1"
	r.upgrade(t)
	a := startApps(t, c, "amqp://shop:"+shopPassword+"@weida.mq/shop", "")
	a.progress(t)
	a.worker.pause(t)
	pods := r.nodePods(t)
	r.set["image.tag"] = "next"
	r.upgrade(t)
	r.wantReplaced(t, pods, "weida-0")

	r.upgrade(t, "--set", "replicas=3")
	r.awaitSettled(t)
	wantText(t, r.weida(t, "get queue shop/celery -o yaml"), "replicas: 3")
	r.kubectl(t, "delete secret weida-0 weida-2")
	r.upgrade(t, "--set", "replicas=3,podSecurityContext.runAsUser=1000")
	r.set["podSecurityContext.runAsUser"] = "1000"
	r.weida(t, "quorum transfer-leader control weida-0")
	r.weida(t, "kubernetes replace weida-0 --force")
	r.awaitSettled(t)

	r.kubectl(t, "delete pvc/data-weida-1 pvc/data-weida-2 pod/weida-1 pod/weida-2 --wait=false")
	eventually(t, "refusal of both empty volumes", func() bool {
		return r.refusesVolume("weida-1") && r.refusesVolume("weida-2")
	})
	recovery := `kubectl() { command kubectl -n mq "$@"; }; ` + manualBlock(t, "weida/stopped")
	c.Run(t, "", "timeout", "5m", "bash", "-ec", recovery)
	r.upgrade(t, "--set", "replicas=3")
	r.awaitSettled(t)

	err := r.tryRollback("1")
	wantText(t, fmt.Sprint(err), "show this rollback as pending")
	must(t, r.tryRollback("5"))
	r.upgrade(t, "--set", "replicas=3")
	a.worker.resume(t)
	a.progress(t)
	a.check(t)
}
