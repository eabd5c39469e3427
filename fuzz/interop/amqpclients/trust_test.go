//go:build system

package amqpclients

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// javaTrust has the arguments with which the manual lets Java programs trust the cluster's authority.
type javaTrust struct{ java, springBundle, springStore []string }

// trustSettings runs the manual's keytool command, and returns its settings for the broker's authority.
func trustSettings(t *testing.T, b *broker) javaTrust {
	page, err := os.ReadFile("../../../docs/operations/tls.md")
	must(t, err)
	paths := strings.NewReplacer("shop/ca.pem", b.caFile, "shop/trust.p12", filepath.Join(t.TempDir(), "trust.p12"))
	block := regexp.MustCompile("(?s)```(?:sh|properties)\n(.*?)```")
	blocks := block.FindAllStringSubmatch(paths.Replace(string(page)), -1)
	if len(blocks) != 3 {
		t.Fatalf("the manual has %d blocks for Java, want 3", len(blocks))
	}
	first, second, _ := strings.Cut(blocks[0][1], "\n")
	keytool, java := strings.Fields(first), strings.Fields(second)
	if out, err := exec.CommandContext(bounded(t), keytool[0], keytool[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("keytool: %v\n%s", err, out)
	}
	return javaTrust{java[1 : len(java)-1], springArguments(blocks[1][1]), springArguments(blocks[2][1])}
}

func springArguments(properties string) (arguments []string) {
	for property := range strings.FieldsSeq(properties) {
		arguments = append(arguments, "--"+property)
	}
	return arguments
}

// springCommand returns the class of the Spring application, and its properties apart from those of TLS.
func springCommand(b *broker) []string {
	password, _ := b.login.Password()
	return append([]string{"SpringClient"}, springArguments(`spring.main.banner-mode=off
		spring.rabbitmq.publisher-confirm-type=correlated spring.rabbitmq.addresses=`+b.addresses()+`
		spring.rabbitmq.username=`+b.login.Username()+` spring.rabbitmq.password=`+password)...)
}
