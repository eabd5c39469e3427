package main

import (
	"strings"
	"testing"
)

func TestLinuxCommandsSaySoElsewhere(t *testing.T) {
	for line, refused := range map[string]bool{
		"dev": true, "dev restart n1": true, "serve --config node.yaml": true, "doctor bundle --out x": true,
		"log verify data": true, "pub q x --context missing.yaml": false, "status --context missing.yaml": false,
	} {
		root := newRoot()
		refuseLinuxCommands(root, "windows")
		root.SetArgs(strings.Fields(line))
		err := root.ExecuteContext(t.Context())
		if err == nil || strings.Contains(err.Error(), "needs Linux, and this is windows") != refused {
			t.Errorf("weida %s: %v", line, err)
		}
	}
}
