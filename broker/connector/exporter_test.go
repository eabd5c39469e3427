package connector

import (
	"errors"
	"testing"

	"weida/broker/client"
	"weida/broker/connector/driver"
)

func TestSinkReadsNoBodyAboveItsLimit(t *testing.T) {
	err := new(exporter).sendOne(t.Context(), new(exported), &client.Delivery{Length: 128<<20 + 1})
	unfit, ok := errors.AsType[*driver.UnfitError](err)
	if !ok || unfit.Err.Error() != "its body has 134217729 bytes, and a sink takes 134217728" {
		t.Errorf("the error is %v", err)
	}
}
