package admin

import (
	"cmp"
	"slices"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/control"
)

func (s *resourceRoutes) revocationRoutes() []httpapi.Route {
	const path = "/v1/revocations"
	return []httpapi.Route{
		httpapi.JSON(s.revocations, httpapi.Route{
			Method: "GET", Path: path, Needs: httpapi.ClusterAdmin, Summary: "list the secrets that were revoked",
			Params: []httpapi.Param{{Name: "name", Doc: "only those of this client or issuer"}},
		}),
		httpapi.JSON(s.remember, httpapi.Route{
			Method: "POST", Path: path, Needs: httpapi.ClusterAdmin, Body: status.Revocations{},
			Summary: "add up to 250 revocations from a backup; a secret that is in use is left out",
			Params:  []httpapi.Param{paramDryRun},
		}),
	}
}

func (s *resourceRoutes) revocations(c *httpapi.Call) (status.Revocations, error) {
	list := []control.Revocation{}
	s.node.ReadState(func(state *control.State) { list = append(list, state.Revocations()...) })
	if name, given := c.Query["name"]; given {
		list = slices.DeleteFunc(list, func(r control.Revocation) bool { return r.Name != name })
	}
	return status.Revocations{Items: list}, nil
}

func (s *resourceRoutes) remember(c *httpapi.Call) (a status.Remembered, _ error) {
	c.Note("verb", string(control.Remember))
	var list status.Revocations
	dry, err := c.Flag(paramDryRun.Name)
	if err := cmp.Or(err, readJSON(c, &list)); err != nil {
		return a, err
	}
	if err := s.changes.begin(c); err != nil {
		return a, err
	}
	defer s.changes.end(c)
	m := control.Mutation{Verb: control.Remember, Kind: control.KindCluster, Revoked: list.Items}
	res, err := s.commit(c, clients, m, dry)
	if err == nil && res.Err != nil {
		err = refusedBy(res.Err, nil)
	}
	return status.Remembered{Changed: res.Changed, DryRun: dry}, err
}
