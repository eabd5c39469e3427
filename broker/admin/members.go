package admin

import (
	"net"
	"net/http"
)

// MemberList is the answer of GET /v1/members: what any client needs to reach the cluster.
type MemberList struct {
	ResourceVersion uint64          `json:"resourceVersion"`
	Members         []MemberAddress `json:"members"`
	ClusterAdmin    bool            `json:"clusterAdmin"` // the caller may administer the cluster
}

// MemberAddress says where a node is, and which key it proves.
type MemberAddress struct {
	Name        string `json:"name"`
	Fingerprint string `json:"fingerprint"`
	Address     string `json:"address"` // of its messaging port; "" if no address is known that a client can dial
}

func (h *handler) members(w http.ResponseWriter, c *call) error {
	reg := h.node.Registry()
	list := MemberList{ResourceVersion: reg.Version, Members: []MemberAddress{}, ClusterAdmin: c.caller.who.IsAdmin()}
	for i := range reg.Nodes {
		n := &reg.Nodes[i]
		m := MemberAddress{Name: n.Metadata.Name, Fingerprint: n.Spec.Fingerprint}
		host, port, err := net.SplitHostPort(n.Spec.Address)
		if err == nil && host != "" && port != "0" && !net.ParseIP(host).IsUnspecified() {
			m.Address = n.Spec.Address
		}
		list.Members = append(list.Members, m)
	}
	writeJSON(w, http.StatusOK, list)
	return nil
}
