package rabbitapi

import (
	"cmp"
	"net/http"
	"slices"

	"weida/broker/admin/httpapi"
	"weida/broker/api/adminclient"
	"weida/broker/wire"
	"weida/internal/lists"
)

// userConnection is the short form in which RabbitMQ lists the connections of one user.
type userConnection struct {
	Name string `json:"name"`
	Host string `json:"vhost"`
	User string `json:"user"`
	Node string `json:"node"`
}

// connectionsOfUser is visibleConnections for the user in the path.
func (r *request) connectionsOfUser() (list []connection, complete bool, err error) {
	list, complete, err = r.visibleConnections()
	return slices.DeleteFunc(list, func(c connection) bool { return c.User != r.name }), complete, err
}

func (r *request) userConnections() error {
	all, _, err := r.connectionsOfUser()
	if err != nil {
		return err
	}
	list := lists.Map(all, func(c connection) userConnection { return userConnection{c.Name, c.Host, c.User, c.Node} })
	return writeItems(r, list, func(c userConnection) string { return c.Name })
}

// closeUserConnections closes all that it can, and succeeds only if none is left.
func (r *request) closeUserConnections() error {
	if err := r.call.Authorize(httpapi.ClusterAdmin, ""); err != nil { // also if the caller sees none of them
		return err
	}
	list, complete, err := r.connectionsOfUser()
	if err != nil {
		return err
	}
	err = r.closeAll(list)
	switch {
	case err != nil:
		return passOn(err)
	case !complete:
		return unavailable("the user's connections are closed on the nodes that answer, and one does not answer")
	}
	r.w.WriteHeader(http.StatusNoContent)
	return nil
}

// closeAll closes all the connections that it can, and returns the first error.
func (r *request) closeAll(list []connection) (err error) {
	for i := range list {
		if failed := r.close(&list[i]); !adminclient.HasCode(failed, wire.NoSuchResource) {
			err = cmp.Or(err, failed)
		}
	}
	return err
}
