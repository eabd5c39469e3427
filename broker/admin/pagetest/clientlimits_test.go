//go:build system

package pagetest

import "weida/broker/control"

// checkClientLimits needs the view of the clients.
func (c *console) checkClientLimits() {
	spec := control.ClientSpec{Fingerprint: c.Identity("team").Fingerprint().String()}
	c.applyClient("team", spec)
	row := clientRow("team")
	c.shows(row, "Permissions none")
	c.open(row+action("edit"), "Edit client team")
	c.press("#dialog summary")
	c.set("spec.limits.connections", "200", "spec.limits.bytesPerSecond", "20MiB")
	c.submit("Saved team.")
	spec.Limits = &control.ClientLimits{Connections: 200, BytesPerSecond: 20 << 20}
	c.checkClient("team", spec)
	c.shows(row, "Limits on each node 200 connections, 20")
	c.shows("#clients .client-uses", "team", "0 of 200")
	c.inspect("client-limits")

	c.open(row+action("edit"), "Edit client team")
	c.set("spec.limits.connections", "", "spec.limits.bytesPerSecond", "")
	c.submit("Saved team.")
	spec.Limits = nil
	c.checkClient("team", spec)
	c.poll("!" + visible("#clients .client-uses"))
}
