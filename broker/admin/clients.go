package admin

import "weida/broker/control"

// Client is a client as the API returns it.
type Client struct {
	control.Client
	Changed *bool `json:"changed,omitempty"` // of a mutation's answer
	DryRun  *bool `json:"dryRun,omitempty"`  // set in the response to a dry run
}

// ClientRequest is what a caller may send to make or change a client.
type ClientRequest = request[control.ClientSpec]

var clients = kind{
	kind: control.KindClient, plural: "clients",
	list:  "ClientList",
	count: func(r *Registry) int { return len(r.Clients) },
	meta:  func(r *Registry, i int) *control.Metadata { return &r.Clients[i].Metadata },
	view:  func(s *presenter, i int) any { return &Client{Client: s.reg.Clients[i]} },
}
