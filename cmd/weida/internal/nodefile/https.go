package nodefile

import (
	"errors"
	"fmt"
	"net"
	"strconv"
)

// checkHTTPS refuses an https port without a certificate, and settings that would have no effect.
func (n *File) checkHTTPS() error {
	switch c := n.Certificate; {
	case n.HTTPS == "" && (c != nil || n.HTTPSAdvertise != ""):
		return errors.New("https is missing: certificate and httpsAdvertise apply to that port only; add a line such as " +
			"`https: 0.0.0.0:8443`")
	case n.HTTPS == "" && n.Admin == "" && n.ServesRabbitMQAPI():
		return errors.New("https is missing: rabbitmqAPI needs that port, or admin; add a line such as " +
			"`https: 0.0.0.0:8443`")
	case n.HTTPS == "":
		return nil
	case c == nil && n.Issuer == "":
		return errors.New("https: the port has no certificate; set `certificate: {chain: FILE, key: FILE}`, or `issuer` " +
			"with a file from `weida tls init`")
	case c != nil && c.Chain == "":
		return errors.New("certificate.chain is missing")
	case c != nil && c.Key == "":
		return errors.New("certificate.key is missing; if the key is in the chain's file, name that file twice")
	}
	_, port, _ := net.SplitHostPort(n.HTTPS) // "" after an error
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return fmt.Errorf("https: %q is not of the form HOST:PORT, such as 0.0.0.0:8443", n.HTTPS)
	}
	if n.HTTPS == n.API && port != "0" {
		return fmt.Errorf("https: %s is the address of api; the two need different ports", n.HTTPS)
	}
	if _, err := ParseAddress(n.HTTPSAdvertise); err != nil && n.HTTPSAdvertise != "" {
		return fmt.Errorf("httpsAdvertise: %w", err)
	}
	return nil
}

// ServesRabbitMQAPI reports whether the file turns RabbitMQ's management API on.
func (n *File) ServesRabbitMQAPI() bool { return n.RabbitMQAPI != nil && *n.RabbitMQAPI }
