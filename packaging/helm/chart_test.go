//go:build full

// Package helm_test runs the Helm chart and the static files on a real Kubernetes.
package helm_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weida/fuzz/testbed/kube"
	"weida/fuzz/testbed/tier"
)

// life is a release with applications that know only its Service.
type life struct {
	*release
	apps    *apps
	program string // the command line, outside the pods
	own     ownAuthority
}

// TestChart takes one release through its life. After each step, every confirmed task must be done.
func TestChart(t *testing.T) {
	tier.Long(t, tier.Root)
	t.Parallel()
	archive := buildImage(t)
	c := kube.Start(t)
	c.LoadImage(t, archive, testImage, nextImage)
	l := &life{release: newRelease(t, c, "mq", chartBeside(t, archive)), own: newOwnAuthority(t)}
	l.program = extractProgram(t, archive, t.TempDir())
	l.refused(t, "two nodes cannot survive", "--set", "replicas=2")
	l.refused(t, "did you mean", "--set", "config.logFormt=json")
	l.Helm(t, "-n", "mq", "uninstall", "weida")
	l.upgrade(t, "--wait")
	authorities := writeFile(t, "ca.pem", l.secretFile(t, "weida-connect", "ca.pem")+readFile(t, l.own.certificate))
	l.apps = startApps(t, c, "amqps://shop:"+shopPassword+"@weida.mq.svc:5671/shop", authorities)

	for _, step := range []struct {
		name    string
		planned bool
		run     func(*testing.T)
	}{
		{"install", true, l.installed},
		{"refusals", true, l.refusals},
		{"manifests", true, l.manifests},
		{"upgrade", true, l.upgradeImage},
		{"missing image", true, l.missingImage},
		{"node that exits", true, l.nodeThatExits},
		{"evictions", true, l.evictions},
		{"node behind", false, l.nodeBehind},
		{"all pods deleted", false, l.deleteAllPods},
		{"grow and shrink", true, l.growAndShrink},
		{"lost volume", false, l.lostVolume},
		{"certificate", true, l.renewCertificate},
		{"reinstall", false, l.reinstall},
		{"restore", false, l.restore},
	} {
		passed := t.Run(step.name, func(t *testing.T) {
			if step.planned {
				l.watchMajority(t, l.program)
			}
			step.run(t)
			l.awaitSettled(t)
			l.apps.progress(t)
			l.apps.check(t)
		})
		if !passed {
			t.Log(l.Try("", "kubectl", "-n", "mq", "logs", "job/weida-sync"))
			return
		}
	}
}

// installed checks the names of the certificate, and that each pod has only its own key.
func (l *life) installed(t *testing.T) {
	ca := writeFile(t, "ca.pem", l.secretFile(t, "weida-connect", "ca.pem"))
	for _, host := range []string{"weida", "weida.mq", "weida.mq.svc", "weida.mq.svc.cluster.local"} {
		wantText(t, l.Run(t, "", "curl", "-sS", "--noproxy", "*", "--cacert", ca, "--connect-to", "::weida.mq.svc:",
			"-u", "shop:"+shopPassword, "https://"+host+":8443/v1/whoami"), `"name":"shop"`)
	}
	keys := map[string]string{"admin": l.secretFile(t, "weida-admin", "admin.key")}
	keys["authority"] = l.secretFile(t, "weida-admin", "ca.key")
	pods := l.nodePods(t)
	for node := range pods {
		keys[node] = l.secretFile(t, node, "node.key")
	}
	for node, uid := range pods {
		for owner, key := range keys {
			_, err := l.Try("", "grep", "-rqF", "--", strings.Split(key, "\n")[1], "/var/lib/kubelet/pods/"+uid+"/volumes")
			if holds := err == nil; holds != (owner == node) {
				t.Errorf("the pod %s has the key of %s: %v", node, owner, holds)
			}
		}
	}
	wantText(t, l.weida(t, "get queue orders -o yaml"), "replicas: 3")
}

func (l *life) refusals(t *testing.T) {
	l.refused(t, "cannot shrink below three", "--set", "replicas=1")
	l.refused(t, "the Secret absent, which", "--set", "tls.secretName=absent")
	l.refused(t, "the Secret absent, which does not exist", "--set", "connectorCredentials=absent")
	l.refused(t, "Claim absent, which", "--set", "backup.claim=absent")
	l.refused(t, "ConfigMap absent, which", "--set", "extraVolumes[0].name=a,extraVolumes[0].configMap.name=absent")
	l.refused(t, "typo", "--set-json", `manifests=[{"kind":"Exchange","metadata":{"name":"e"},`+
		`"spec":{"bindings":[{"queue":"typo"}]}}]`)
	l.refused(t, "connector/c", "--set-json", `manifests=[{"kind":"Connector","metadata":{"name":"c"},"spec":{`+
		`"protocol":"file","direction":"sink","queue":"orders","address":"out","policy":{"pasword":"x"}}}]`)
	l.refused(t, "did you mean", "--set", "config.logFormt=json")
	l.refused(t, "cannot change the volumes", "--set", "storage.size=30Gi")
	l.refused(t, "name its Service", "--set", "nodeService.name=other")
	l.refused(t, "queue/odd", "--set-json", `manifests=[{"kind":"Queue","metadata":{"name":"odd"},`+
		`"spec":{"delivery":{"groupConcurrency":20000}}}]`)
}

func (l *life) manifests(t *testing.T) {
	l.weida(t, "bind events orders --key by.hand")
	l.weida(t, "pub orders first")
	l.weida(t, "pub orders second")
	l.refused(t, "will delete 1 message", "--set-json",
		`manifests=[{"kind":"Queue","metadata":{"name":"orders"},"spec":{"delivery":{"maxLength":1}}}]`)

	partner := []string{"--set-json", `manifests=[{"kind":"Client","metadata":{"name":"partner"},` +
		`"spec":{"passwordSecret":{"name":"partner","key":"password"}}}]`}
	l.kubectl(t, "create secret generic partner --from-literal=password=the-first")
	l.upgrade(t, partner...)
	l.weida(t, "client revoke partner")
	l.refused(t, "a password was revoked", partner...)
	l.kubectl(t, `patch secret partner -p {"stringData":{"password":"the-second"}}`)
	l.upgrade(t, partner...)

	pods := l.nodePods(t)
	l.upgrade(t)
	l.wantReplaced(t, pods)
	wantText(t, l.weida(t, "get exchange events -o yaml"), "by.hand")
	l.weida(t, "get client partner")
}

func (l *life) upgradeImage(t *testing.T) {
	pods := l.nodePods(t)
	l.set["image.tag"] = "next"
	l.upgrade(t, "--wait")
	l.wantReplaced(t, pods, "weida-0", "weida-1", "weida-2")
	wantText(t, l.kubectl(t, "get pod weida-admin-0 -o jsonpath={.spec.containers[0].image}"), nextImage)
}

// missingImage also has one pod get the image, as if only its machine could not pull it.
func (l *life) missingImage(t *testing.T) {
	pods := l.nodePods(t)
	missing := []string{"--set", "image.tag=missing,image.pullPolicy=Never"}
	sound := l.revision(t)
	l.refused(t, "weida-prepare", append(missing, "--timeout", "15s")...)
	must(t, l.tryUpgrade(append(missing, "--no-hooks")...))
	must(t, l.evict("weida-1"))
	eventually(t, "pod that cannot start", func() bool {
		return strings.Contains(l.kubectl(t, "get pods"), "Init:ErrImageNeverPull")
	})
	l.apps.progress(t)
	must(t, l.tryRollback(sound))
	l.wantReplaced(t, pods, "weida-1")
}

func (l *life) revision(t *testing.T) string {
	return l.Helm(t, "-n", l.namespace, "get", "all", "weida", "--template", "{{.Release.Version}}")
}

func (l *life) nodeThatExits(t *testing.T) {
	pods := l.nodePods(t)
	err := l.tryUpgrade("--rollback-on-failure", "--set-json", `extraEnv=[{"name":"GOMEMLIMIT","value":"much"}]`)
	wantText(t, fmt.Sprint(err), "the pod weida-2 does not start")
	wantText(t, err.Error(), "malformed GOMEMLIMIT")
	wantText(t, err.Error(), "has been rolled back")
	l.wantReplaced(t, pods, "weida-2")
}

// evictions asks for all pods at once, again and again, as the drains of several machines do.
func (l *life) evictions(t *testing.T) {
	pods := l.nodePods(t)
	left := map[string]bool{"weida-0": true, "weida-1": true, "weida-2": true, "weida-admin-0": true}
	refusals := 0
	eventually(t, "eviction of all pods", func() bool {
		for pod := range left {
			err := l.evict(pod)
			if err == nil {
				delete(left, pod)
				continue
			}
			wantText(t, err.Error(), "disruption budget")
			refusals++
		}
		return len(left) == 0
	})
	if refusals == 0 {
		t.Error("the budget has refused no eviction")
	}
	l.awaitSettled(t)
	l.wantReplaced(t, pods, "weida-0", "weida-1", "weida-2")
}

// nodeBehind cuts nodes off from their peers. Their pods stay ready.
func (l *life) nodeBehind(t *testing.T) {
	filter := func(action, pod string) {
		ip := l.kubectl(t, "get pod "+pod+" -o jsonpath={.status.podIP}")
		for _, end := range []string{"-s", "-d"} {
			l.Run(t, "", "iptables", action, "FORWARD", "-p", "udp", end, ip, "-m", "multiport", "--ports", "7443",
				"-j", "DROP")
		}
	}
	filter("-I", "weida-2")
	l.awaitBudget(t, "0")
	wantText(t, fmt.Sprint(l.evict("weida-0")), "disruption budget")
	filter("-I", "weida-1")
	eventually(t, "node without a majority", func() bool {
		return strings.Contains(l.Run(t, "", "curl", "-sS", "--noproxy", "*", "weida-0.weida-nodes.mq.svc:7444/readyz"),
			"no majority")
	})
	l.Run(t, "", "sleep", "8") // more than three probes
	wantText(t, l.kubectl(t, "get endpointslices -l kubernetes.io/service-name=weida -o "+
		"jsonpath={.items[*].endpoints[*].conditions.ready}"), "true true true")
	filter("-D", "weida-1")
	filter("-D", "weida-2")
}

func (l *life) deleteAllPods(t *testing.T) {
	l.withBacklog(t, func() {
		pods := l.nodePods(t)
		l.kubectl(t, "delete pods --all --wait=false") // kubectl may wait for a successor of the same name
		l.awaitSettled(t)
		l.wantReplaced(t, pods, "weida-0", "weida-1", "weida-2")
	})
}

// withBacklog runs a step while confirmed tasks wait in the queue.
func (l *life) withBacklog(t *testing.T, step func()) {
	l.apps.worker.pause(t)
	l.apps.progress(t)
	step()
	l.apps.worker.resume(t)
}

// growAndShrink grows a second time, onto the volume of a removed node.
func (l *life) growAndShrink(t *testing.T) {
	pods := l.nodePods(t)
	l.upgrade(t, "--set", "replicas=5")
	l.weida(t, "create queue single --replicas 1 --wait")
	l.weida(t, "pub single kept")
	l.weida(t, "node drain weida-0 --wait")
	l.weida(t, "node undrain weida-0")
	l.weida(t, "rebalance --wait")
	l.kubectl(t, `patch secret weida-4 -p {"stringData":{"leaving":"yes"}}`) // as after an interrupted shrink
	l.weida(t, "node drain weida-4")
	l.upgrade(t, "--set", "replicas=5")
	wantText(t, l.weida(t, "get node weida-4"), "member")
	l.refused(t, "add --set 'removeNodes={weida-3,weida-4}'")
	l.weida(t, "create queue wide --replicas 5 --wait")
	l.refused(t, "queue/wide has 5 replicas", "--set", "removeNodes={weida-3,weida-4}")
	l.weida(t, "delete queue wide --wait --yes")
	l.upgrade(t, "--set", "removeNodes={weida-3,weida-4}")
	l.awaitSettled(t)
	wantText(t, l.weida(t, "status"), "3 of 3 nodes answer")
	wantText(t, l.weida(t, "peek single"), "kept")
	l.weida(t, "delete queue single --drain-deadline 1ms --wait --yes")
	l.kubectl(t, "get pvc data-weida-3 data-weida-4")

	l.upgrade(t, "--set", "replicas=4")
	wantText(t, l.weida(t, "status"), "4 of 4 nodes answer")
	l.Run(t, "", "test", "-d", filepath.Join(l.ClaimDir(t, l.namespace, "data-weida-3"), "replaced"))
	l.upgrade(t, "--set", "removeNodes={weida-3}")
	l.wantReplaced(t, pods)
}

// lostVolume loses one claim, and then makes the data on another unusable.
func (l *life) lostVolume(t *testing.T) {
	l.withBacklog(t, func() {
		_, err := l.Try("", "kubectl", "-n", "mq", "exec", "weida-admin-0", "--", "weida", "kubernetes", "replace", "weida-1")
		wantText(t, fmt.Sprint(err), "The node is running")
		l.kubectl(t, "delete pvc/data-weida-1 pod/weida-1 --wait=false")
		eventually(t, "refusal of the empty volume", func() bool { return l.refusesVolume("weida-1") })
		l.weida(t, "kubernetes replace weida-1")
		l.awaitSettled(t)

		dir := l.ClaimDir(t, l.namespace, "data-weida-0")
		l.weida(t, "kubernetes replace weida-0 --force --new-volume")
		l.awaitSettled(t)
		if l.ClaimDir(t, l.namespace, "data-weida-0") == dir {
			t.Error("weida-0 has its former volume")
		}
	})
}

func (l *life) renewCertificate(t *testing.T) {
	l.own.issue(t, l.release, "1001")
	l.set["tls.secretName"] = "own-tls"
	l.upgrade(t)
	pods := l.nodePods(t)
	for _, serial := range []string{"1001", "1002"} {
		l.own.issue(t, l.release, serial)
		for node := range pods {
			eventually(t, "certificate "+serial+" on "+node, func() bool {
				return strings.Contains(l.Run(t, "", "sh", "-c", "openssl s_client -connect "+node+".weida-nodes.mq.svc:5671 | "+
					"openssl x509 -noout -serial"), serial)
			})
		}
	}
	l.kubectl(t, `patch secret own-tls -p {"stringData":{"tls.key":"damaged"}}`)
	l.awaitBudget(t, "0")
	l.own.issue(t, l.release, "1003")
	l.wantReplaced(t, pods)
	l.apps.producer.pause(t)
	l.apps.producer.resume(t)
}

func (l *life) uninstall(t *testing.T) {
	kept := l.kept(t)
	l.Helm(t, "-n", l.namespace, "uninstall", "weida")
	l.kubectl(t, "wait pods -l app.kubernetes.io/component=node --for delete --timeout 5m")
	if l.kept(t) != kept {
		t.Fatal("the uninstall has changed a claim or a Secret")
	}
}

func (l *life) reinstall(t *testing.T) {
	l.withBacklog(t, func() {
		l.uninstall(t)
		admin := l.kubectl(t, "get secret weida-admin -o yaml")
		l.kubectl(t, "delete secret weida-admin")
		l.refused(t, "put the kept Secrets back")
		l.Run(t, admin, "kubectl", "create", "-f", "-")
		l.upgrade(t)
	})
}

// restore destroys the release, its volumes and its Secrets. The applications run meanwhile.
func (l *life) restore(t *testing.T) {
	l.Kubectl(t, "-n", l.namespace, "create", "-f", "testdata/backups.yaml")
	l.set["backup.claim"], l.set["backup.keep"] = "backups", "1"
	l.apps.worker.pause(t)
	l.apps.progress(t)
	l.apps.producer.pause(t)
	l.upgrade(t, "--set", "backup.schedule=* * * * *")
	l.kubectl(t, "create job by-hand --from cronjob/weida-backup")
	l.kubectl(t, "wait job/by-hand --for condition=Complete --timeout 5m")
	l.kubectl(t, "wait cronjob/weida-backup --for jsonpath={.status.lastScheduleTime} --timeout 5m")
	eventually(t, "end of the scheduled backup", func() bool {
		return l.kubectl(t, "get cronjob weida-backup -o jsonpath={.status.active}") == ""
	})
	backups, err := os.ReadDir(l.ClaimDir(t, l.namespace, "backups"))
	if err != nil || len(backups) != 1 {
		t.Fatalf("the claim has %v, want the latest backup: %v", backups, err)
	}

	secrets := l.kubectl(t, "get secret -l app.kubernetes.io/part-of=weida -o yaml")
	l.uninstall(t)
	l.kubectl(t, "delete pvc,secret -l app.kubernetes.io/part-of=weida")
	l.apps.worker.resume(t)
	l.apps.producer.resume(t)
	l.refused(t, "put the kept Secrets back", "--set", "restore=latest")
	l.Run(t, secrets, "kubectl", "create", "-f", "-")
	l.refused(t, "all its volumes are gone")
	l.refused(t, backups[0].Name(), "--set", "restore=another.backup")
	l.upgrade(t, "--set", "restore=manual") // leaves the cluster as an interrupted restore does
	l.set["restore"] = "latest"
	l.upgrade(t)
	wantText(t, l.weida(t, "peek orders"), "second")

	l.weida(t, "purge orders --yes")
	l.upgrade(t)
	if text := l.weida(t, "peek orders"); strings.Contains(text, "second") {
		t.Errorf("a later upgrade has restored again:\n%s", text)
	}
}

// ownAuthority stands for cert-manager.
type ownAuthority struct{ certificate, key string }

func newOwnAuthority(t *testing.T) ownAuthority {
	dir := t.TempDir()
	a := ownAuthority{filepath.Join(dir, "ca.crt"), filepath.Join(dir, "ca.key")}
	runHere(t, "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=own authority",
		"-out", a.certificate, "-keyout", a.key)
	return a
}

// issue writes a certificate for the Service to the Secret own-tls.
func (a ownAuthority) issue(t *testing.T, r *release, serial string) {
	r.Run(t, "", "bash", "-ec", `cd "$0"
		openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=weida -CA "$1" -CAkey "$2" -set_serial "0x$3" \
			-addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:weida.mq.svc -out tls.crt -keyout tls.key
		kubectl -n mq create secret tls own-tls --cert tls.crt --key tls.key --dry-run=client -o yaml | kubectl apply -f -`,
		t.TempDir(), a.certificate, a.key, serial)
}
