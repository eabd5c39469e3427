package status

import (
	"fmt"
	"strings"
	"time"

	"weida/broker/control"
)

// The reasons of the notices about a client's tokens. They do not make the cluster unhealthy.
const (
	ReasonTokenExpires = "TokenExpires"
	ReasonTokenExpired = "TokenExpired"
)

// tokenWarningTime is how long before its end a token is announced.
const tokenWarningTime = 14 * 24 * time.Hour

// tokenNotices lists the clients with tokens that expire soon, and those with expired tokens that are not revoked.
func (c *Cluster) tokenNotices() (list []Notice) {
	now := time.UnixMilli(c.Now)
	for i := range c.Registry.Clients {
		client := &c.Registry.Clients[i]
		object := "client/" + client.Metadata.Name
		if soon := tokensEnding(client, "expires", now, now.Add(tokenWarningTime)); soon != "" {
			list = append(list, Notice{
				Object: object, State: "expiring", Reason: ReasonTokenExpires,
				Message: soon + "; `weida client token add` makes another",
			})
		}
		if past := tokensEnding(client, "expired", time.Time{}, now); past != "" {
			list = append(list, Notice{
				Object: object, State: "expired", Reason: ReasonTokenExpired,
				Message: past + "; `weida client token revoke` ends this notice",
			})
		}
	}
	return list
}

// tokensEnding describes a client's tokens that end after one time and not after another.
func tokensEnding(client *control.Client, verb string, after, until time.Time) string {
	var phrases []string
	for _, t := range client.Spec.Tokens {
		if end := t.End(); end.After(after) && !end.After(until) {
			phrases = append(phrases, fmt.Sprintf("its token %s %s at %s", t.Name, verb, end.UTC().Format(time.RFC3339)))
		}
	}
	return strings.Join(phrases, ", ")
}
