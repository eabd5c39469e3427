package status

import (
	"fmt"

	"weida/broker/control"
)

// Issuer is an Issuer as the API returns it.
type Issuer struct {
	control.Issuer
	Changed *bool `json:"changed,omitempty"` // of a mutation's answer
	DryRun  *bool `json:"dryRun,omitempty"`  // set in the response to a dry run
	// Warnings, in the response to a change, say what cannot take effect for now.
	Warnings []string `json:"warnings,omitempty"`
}

// LoginPath is the file of the web page that has the LoginProviders. Only the https port serves it.
const LoginPath = "/login.json"

// LoginProviders are the issuers with which people can log in.
type LoginProviders struct {
	Items []LoginProvider `json:"items"`
}

// LoginProvider is what the console and `weida login` need to ask an issuer for a token. Nothing in it is secret.
type LoginProvider struct {
	Name     string   `json:"name"` // of the Issuer resource
	URL      string   `json:"url"`
	Audience string   `json:"audience"`
	CA       string   `json:"ca,omitzero"`
	ClientID string   `json:"clientId"`
	Scopes   []string `json:"scopes"`
	// Parameters are added to the request that begins a login.
	Parameters map[string]string `json:"parameters,omitzero"`
	// Relay is set if the client has a secret. The requests for tokens then go to a node, which adds the secret. Their
	// path on the https port is Relay and the name of the endpoint: token, device or revocation.
	Relay string `json:"relay,omitzero"`
	// Device replaces ClientID and Relay in the device flow, unless it is zero.
	Device LoginClient `json:"device,omitzero"`
	// Endpoints are empty until the node has reached the provider.
	Endpoints LoginEndpoints `json:"endpoints"`
}

// LoginClient is a further OAuth client of a LoginProvider.
type LoginClient struct {
	ClientID string `json:"clientId"`
	Relay    string `json:"relay,omitzero"`
}

// LoginEndpoints are the URLs in a provider's description. Each begins with https://, or is empty.
type LoginEndpoints struct {
	Authorization string `json:"authorization,omitzero"`
	Device        string `json:"device,omitzero"`
	Token         string `json:"token,omitzero"`
	Logout        string `json:"logout,omitzero"`
	Revocation    string `json:"revocation,omitzero"`
}

// IssuerKeys is what one node knows of an issuer's keys.
type IssuerKeys struct {
	Issuer string `json:"issuer"`
	Keys   int    `json:"keys"`
	// Failure says why the latest fetch has failed. It is empty after a success, and before the first fetch.
	Failure string `json:"failure,omitzero"`
}

// IssuerCounters is what one node has counted of an issuer since its start.
type IssuerCounters struct {
	Issuer string `json:"issuer"`
	Keys   int    `json:"keys"`
	// Failing says that the latest fetch has failed, or has found no key.
	Failing bool `json:"failing"`
	// FetchedAt is the Unix time of the latest fetch that has succeeded, or 0.
	FetchedAt int64 `json:"fetchedAt"`
	// Tokens counts the checks of tokens by their result.
	Tokens map[string]uint64 `json:"tokens"`
}

// issuerNotices lists the keys that a node cannot fetch. Queues work without them, so the cluster stays healthy.
func (c *Cluster) issuerNotices() (list []Notice) {
	for i := range c.Facts {
		for _, k := range c.Facts[i].Issuers {
			if k.Failure != "" {
				list = append(list, Notice{
					Object: "issuer/" + k.Issuer, State: "failing", Reason: "IssuerKeys",
					Message: fmt.Sprintf("node %s cannot fetch the keys, and goes on with the %d that it knows: %s",
						c.nameOf(&c.Facts[i]), k.Keys, k.Failure),
				})
			}
		}
	}
	return list
}

// IssuerWarnings names the rules of a spec whose client does not exist.
func IssuerWarnings(spec *control.IssuerSpec, clients []control.Client) (warnings []string) {
	known := make(map[string]bool, len(clients))
	for i := range clients {
		known[clients[i].Metadata.Name] = true
	}
	for i, rule := range spec.Rules {
		if !known[rule.Client] {
			known[rule.Client] = true
			warnings = append(warnings, fmt.Sprintf("spec.rules[%d] names client %s, which does not exist; until it does, "+
				"a token that matches the rule has no access", i, rule.Client))
		}
	}
	return warnings
}
