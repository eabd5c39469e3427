package kubernetes

import (
	"errors"
	"strings"
	"testing"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/wire"
)

func TestSyncEndsAfterAnUninstall(t *testing.T) {
	run := &syncRun{Release: newNamespace(t).open()}
	if _, err := run.step(t.Context()); err == nil || errors.As(err, new(finalError)) {
		t.Errorf("before the StatefulSet exists, the step ends with %v", err)
	}
	run.applied = true
	if _, err := run.step(t.Context()); !errors.As(err, new(finalError)) || !strings.Contains(err.Error(), "uninstalled") {
		t.Errorf("after the StatefulSet has gone, the step ends with %v", err)
	}
}

func TestFullQuotaRefusesTheUpgradeUnlessItChangesAQuota(t *testing.T) {
	full := &adminclient.Error{Code: wire.OverQuota}
	for _, changesQuota := range []bool{false, true} {
		if lasts(control.KindQueue, full, map[control.Kind]bool{control.KindQuota: changesQuota}) == changesQuota {
			t.Errorf("the refusal lasts: %v; the upgrade changes a quota: %[1]v", changesQuota)
		}
	}
}
