package broker

import (
	"context"
	"encoding/hex"
	"regexp"

	"weida/broker/admin"
	"weida/broker/connector"
	"weida/broker/connector/driver"
	"weida/broker/control"
)

// urlWithUser matches a URL that has a user or a password.
var urlWithUser = regexp.MustCompile(`^\s*[A-Za-z][A-Za-z0-9+.-]*://.*@`)

// checkConnector returns a *connector.SpecError for a spec that could never run, or that has credentials.
func checkConnector(spec *control.ConnectorSpec, drivers []driver.Driver) error {
	// A manifest that was copied from a file connector may still have that protocol, which takes any address as a path.
	if spec.Protocol == connector.Protocol && urlWithUser.MatchString(spec.Address) {
		return &connector.SpecError{Field: "spec.address", Why: "is a URL with credentials, and the protocol is file: " +
			"name the other broker's protocol, and use the policy keys user and passwordFile"}
	}
	return connector.CheckWith(*spec, drivers)
}

// Connectors implements the optional method of an admin.Node.
func (v *adminView) Connectors() []admin.ConnectorActivity { return v.cluster.Connectors() }

// producerIDs lists the producer ids of a queue, so that a deleted source can remove its own.
func (v *adminView) producerIDs(ctx context.Context, uid uint64) (ids []string, err error) {
	for page := (admin.UsersPage{Limit: admin.UsersPageMax}); ; {
		list, err := v.Producers(ctx, uid, page)
		if err != nil {
			return nil, err
		}
		for i := range list.Items {
			ids = append(ids, list.Items[i].ID)
		}
		if list.Next == "" {
			return ids, nil
		}
		if page.From, err = hex.DecodeString(list.Next); err != nil {
			return nil, err
		}
	}
}
