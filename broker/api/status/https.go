package status

import "slices"

// HTTPSList is the answer of GET /v1/https.
type HTTPSList struct {
	Nodes []HTTPSNode `json:"nodes"`
}

// HTTPSNode says how HTTP clients reach a member.
type HTTPSNode struct {
	Name  string `json:"name"`
	Known bool   `json:"known"`          // the member has told this node
	URL   string `json:"url,omitempty"`  // https://HOST:PORT; "" if the member has no https port
	Port  int    `json:"port,omitempty"` // on which the member listens
	// Authority is the cluster's authority as PEM, if the member has its certificate from it.
	Authority string `json:"authority,omitempty"`
	// Proxied says that the member's certificate does not name the host in URL, so another server presents one there.
	Proxied bool `json:"proxied,omitempty"`
}

// Authorities returns the different authorities of the nodes. There are two while a cluster changes its authority.
func Authorities(nodes []HTTPSNode) (list []string) {
	for _, n := range nodes {
		if n.Authority != "" && !slices.Contains(list, n.Authority) {
			list = append(list, n.Authority)
		}
	}
	return list
}

// CertificateState describes the chain of a node's https port. The times are the Unix times of the certificate in its
// files that expires first.
type CertificateState struct {
	NotBefore int64  `json:"notBefore"`
	NotAfter  int64  `json:"notAfter"`
	Refused   bool   `json:"refused"` // the files are unusable, and an earlier chain is served
	Problem   string `json:"problem"` // "" if the operator need not act
}

// ReasonCertificate is the reason of the notice about the certificate of a node's https port. Queues work without that
// port, and a rolling restart must be able to go on, so the notice does not make the cluster unhealthy.
const ReasonCertificate = "Certificate"

// certificateNotices lists the nodes whose certificate needs attention.
func (c *Cluster) certificateNotices() (list []Notice) {
	for i := range c.Facts {
		if f := &c.Facts[i]; f.Certificate.Problem != "" {
			list = append(list, Notice{
				Object: "node/" + c.nameOf(f), State: "running", Reason: ReasonCertificate, Message: f.Certificate.Problem,
			})
		}
	}
	return list
}
