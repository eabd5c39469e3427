package rabbitapi

import (
	"cmp"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/rabbit/rabbitapi/accounts"
)

// accessRoutes are those of virtual hosts, users, their limits and permissions.
var accessRoutes = []route{
	{"GET", "vhosts", (*request).hosts},
	{"GET", "vhosts/{host}", (*request).oneHost},
	{"PUT", "vhosts/{host}", changing(putHost)},
	{"DELETE", "vhosts/{host}", changing(deleteHost)},
	{"GET", "vhost-limits", (*request).hostLimits},
	{"GET", "vhost-limits/{host}", (*request).hostLimits},
	{"PUT", "vhost-limits/{host}/{name}", changing(putLimit)},
	{"DELETE", "vhost-limits/{host}/{name}", changing(deleteLimit)},

	{"GET", "users", viewing(listUsers)},
	{"GET", "users/{user}", viewing(listUsers)},
	{"PUT", "users/{user}", changing(putUser)},
	{"DELETE", "users/{user}", changing(deleteUser)},
	{"GET", "user-limits", viewing(listUserLimits)},
	{"GET", "user-limits/{user}", viewing(listUserLimits)},
	{"PUT", "user-limits/{user}/{name}", changing(putLimit)},
	{"DELETE", "user-limits/{user}/{name}", changing(deleteLimit)},

	{"GET", "permissions", viewing(listPermissions)},
	{"GET", "vhosts/{host}/permissions", viewing(listPermissions)},
	{"GET", "users/{user}/permissions", viewing(listPermissions)},
	{"GET", "permissions/{host}/{user}", viewing(getPermission)},
	{"PUT", "permissions/{host}/{user}", changing(putPermission)},
	{"DELETE", "permissions/{host}/{user}", changing(deletePermission)},

	{"GET", "topic-permissions", viewing(listTopicPermissions)},
	{"GET", "vhosts/{host}/topic-permissions", viewing(listTopicPermissions)},
	{"GET", "users/{user}/topic-permissions", viewing(listTopicPermissions)},
	{"PUT", "topic-permissions/{host}/{user}", func(*request) error { return accounts.NoTopicPermissions() }},
	{"DELETE", "topic-permissions/{host}/{user}", noTopicPermission},
	{"DELETE", "topic-permissions/{host}/{user}/{name}", noTopicPermission},
}

// accounts returns a Store that has all earlier changes, if the caller has a right. Its changes are the caller's.
func (r *request) accounts(need httpapi.Need) (*accounts.Store, error) {
	if err := r.call.Authorize(need, ""); err != nil {
		return nil, err
	}
	return accounts.Open(r.ctx, r.admin(), func() (status.Registry, error) {
		err := r.catchUp()
		return r.o.Node.Registry(), err
	})
}

// viewing returns a route for those who may list clients in the admin API.
func viewing(serve func(*request, *accounts.Store) error) func(*request) error {
	return func(r *request) error {
		s, err := r.accounts(httpapi.ClusterViewer)
		if err != nil {
			return err
		}
		return serve(r, s)
	}
}

// changing returns a route for admins.
func changing(change func(*request, *accounts.Store) (created bool, _ error)) func(*request) error {
	return func(r *request) error {
		s, err := r.accounts(httpapi.ClusterAdmin)
		if err != nil {
			return err
		}
		created, err := change(r, s)
		if err != nil {
			return passOn(err)
		}
		return r.done(created)
	}
}

// importAccess writes the virtual hosts, users, permissions and limits of a definitions file, or only checks them.
func (r *request) importAccess(body []byte, dry bool) error {
	var d accounts.Definitions
	if err := decode(body, &d); err != nil {
		return err
	}
	s, err := r.accounts(httpapi.ClusterAdmin)
	if err != nil {
		return err
	}
	if dry {
		s = accounts.DryRun(r.o.Node.Registry())
	}
	return passOn(s.Import(d))
}

// exportAccess returns the sections of a definitions file that importAccess takes.
func (r *request) exportAccess() (accounts.Definitions, error) {
	s, err := r.accounts(httpapi.ClusterViewer)
	if err != nil {
		return accounts.Definitions{}, err
	}
	return s.Export(), nil
}

func putHost(r *request, s *accounts.Store) (bool, error) {
	var h accounts.Host
	if err := readBody(r, &h); err != nil {
		return false, err
	}
	h.Name = r.host
	return s.PutHost(h)
}

func deleteHost(r *request, s *accounts.Store) (bool, error) {
	return false, s.DeleteHost(r.host, func() error {
		list, _, err := r.visibleConnections() // those of a node that does not answer have lost their permissions
		return cmp.Or(err, r.closeAll(list))
	})
}

func putLimit(r *request, s *accounts.Store) (bool, error) {
	var limit struct {
		Value *int64 `json:"value"`
	}
	if err := readBody(r, &limit); err != nil {
		return false, err
	}
	if limit.Value == nil {
		return false, httpapi.Bad("a limit needs a value")
	}
	return false, setLimit(r, s, limit.Value)
}

func deleteLimit(r *request, s *accounts.Store) (bool, error) { return false, setLimit(r, s, nil) }

func setLimit(r *request, s *accounts.Store, value *int64) error {
	if r.user != "" {
		return s.SetUserLimit(r.user, r.name, value)
	}
	return s.SetHostLimit(r.host, r.name, value)
}

func listUsers(r *request, s *accounts.Store) error {
	users, err := s.Users(r.user)
	switch {
	case err != nil:
		return err
	case r.user != "":
		return write(r, &users[0])
	}
	return writeItems(r, users, func(u accounts.User) string { return u.Name })
}

func putUser(r *request, s *accounts.Store) (bool, error) {
	var u accounts.User
	if err := readBody(r, &u); err != nil {
		return false, err
	}
	u.Name = r.user
	return s.PutUser(u)
}

func deleteUser(r *request, s *accounts.Store) (bool, error) { return false, s.DeleteUser(r.user) }

func listUserLimits(r *request, s *accounts.Store) error {
	type userLimits struct {
		User  string          `json:"user"`
		Value accounts.Limits `json:"value"`
	}
	users, err := s.Users(r.user)
	if err != nil {
		return err
	}
	var list []userLimits
	for _, u := range users {
		if len(u.Limits) > 0 {
			list = append(list, userLimits{u.Name, u.Limits})
		}
	}
	return writeItems(r, list, func(l userLimits) string { return l.User })
}

func listPermissions(r *request, s *accounts.Store) error {
	list, err := s.Permissions(r.host, r.user)
	if err != nil {
		return err
	}
	return writeItems(r, list, func(p accounts.Permission) string { return p.User })
}

func getPermission(r *request, s *accounts.Store) error {
	list, err := s.Permissions(r.host, r.user)
	if len(list) == 0 {
		return cmp.Or(err, notFound("permission of the user", r.user))
	}
	return write(r, &list[0])
}

func putPermission(r *request, s *accounts.Store) (bool, error) {
	var p accounts.Permission
	if err := readBody(r, &p); err != nil {
		return false, err
	}
	p.User = r.user
	p.Host = r.host
	return s.PutPermission(p)
}

func deletePermission(r *request, s *accounts.Store) (bool, error) {
	return false, s.DeletePermission(r.host, r.user)
}

func listTopicPermissions(r *request, s *accounts.Store) error {
	if _, err := s.Permissions(r.host, r.user); err != nil {
		return err
	}
	return write(r, &[]struct{}{})
}

func noTopicPermission(r *request) error { return notFound("topic permission of the user", r.user) }
