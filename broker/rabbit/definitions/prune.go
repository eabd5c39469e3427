package definitions

import (
	"errors"

	"weida/broker/api/specset"
	"weida/broker/api/wording"
	"weida/broker/control"
)

// pruneClients ends the access of the users that RabbitMQ has deleted. A file does not show that it once had them.
func (c *converter) pruneClients() error {
	switch {
	case c.o.Prune && len(c.file.users) == 0:
		return errors.New("--prune needs a file with users; the export of a single virtual host has none")
	case !c.o.Prune && !c.o.Development && len(c.file.users) > 0:
		c.note("users", "one that RabbitMQ has deleted since an earlier import keeps its access; --prune ends that")
	case c.o.Prune:
		c.note("--prune", "it is only for users; a binding that the file lacks goes on routing until `weida unbind`, and "+
			"queues, exchanges and policies stay until `weida delete`")
	}
	inFile := make(map[string]bool)
	for _, client := range c.Clients {
		inFile[client.Name] = true
	}
	for _, client := range c.o.Existing {
		name := client.Metadata.Name
		switch subject := wording.Resource(control.KindClient, name); {
		case inFile[name] || (!hasAccess(client.Spec) && len(client.Spec.Tokens) == 0):
		case IsImported(client):
			// A login that stayed would get the permissions of a later user with the same name.
			c.note(subject, "it loses its permissions, its password, its tokens and its key, because the file no longer "+
				"has its user")
			spec := control.ClientSpec{
				Fingerprint: control.ImportFingerprint(name), Tokens: []control.Token{}, Passwords: []control.Password{},
			}
			c.Clients = append(c.Clients, specset.Resource[control.ClientSpec]{Name: name, Spec: spec})
		case hasAccess(client.Spec):
			c.note(subject, "it is not in the file, and keeps its access, because nothing shows that an import has made "+
				"it; `weida client revoke` ends that")
		}
	}
	return nil
}

// IsImported reports whether an import has made a client. The client of guest gets no sign of that from an import with
// passwords.
func IsImported(client control.Client) bool {
	return client.Spec.IsImported(client.Metadata.Name) || (client.Metadata.Name == guest && client.Spec.Definition == "")
}
