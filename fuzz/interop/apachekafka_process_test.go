//go:build system

package interop

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// kafkaProcess is a broker or a controller of Apache Kafka. It keeps its ports and its data across restarts.
type kafkaProcess struct {
	jars       jars
	dir        string
	properties string

	cmd    *exec.Cmd     // nil after kill
	exited chan struct{} // closed when cmd has exited
	paused bool
}

// configure writes the properties, followed by further lines, and returns the file.
func (p *kafkaProcess) configure(extra ...string) (string, error) {
	path := filepath.Join(p.dir, "server.properties")
	text := p.properties + "log.dirs=" + p.dataDir() + "\n" + strings.Join(extra, "\n")
	return path, errors.Join(os.MkdirAll(p.dataDir(), 0o700), os.WriteFile(path, []byte(text), 0o600))
}

func (p *kafkaProcess) dataDir() string { return filepath.Join(p.dir, "data") }

func (p *kafkaProcess) logFile() string { return filepath.Join(p.dir, "log") }

// start does not wait until the process is ready.
func (p *kafkaProcess) start(extra ...string) error {
	path, err := p.configure(extra...)
	if err != nil {
		return err
	}
	log, err := os.OpenFile(p.logFile(), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }() // the process has its own descriptor
	cmd := p.jars.java(context.Background(), "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "kafka.Kafka", path)
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		return err
	}
	exited := make(chan struct{})
	go func() {
		_ = cmd.Wait() // the log has the cause
		close(exited)
	}()
	p.cmd, p.exited = cmd, exited
	return nil
}

func (p *kafkaProcess) kill() {
	if p.cmd != nil {
		_ = p.cmd.Process.Kill() // it may have exited
		<-p.exited
		p.cmd, p.paused = nil, false
	}
}

// serving reports whether the test expects the process to answer.
func (p *kafkaProcess) serving() bool { return p.cmd != nil && !p.paused }

// crashed returns an error if the process has exited by itself.
func (p *kafkaProcess) crashed() error {
	if p.cmd == nil {
		return nil
	}
	select {
	case <-p.exited:
		return fmt.Errorf("%s has exited:\n%s", filepath.Base(p.dir), p.problems())
	default:
		return nil
	}
}

// problems returns the latest warnings and errors.
func (p *kafkaProcess) problems() []byte {
	log, _ := os.ReadFile(p.logFile()) // only diagnostics
	return log[max(0, len(log)-2000):]
}

// reservedAddr returns a loopback address that stays bound until this process ends. A server that sets SO_REUSEADDR can
// listen on it. The kernel gives the port to no other socket while that server is down.
func reservedAddr() (string, error) {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return "", err
	}
	err = errors.Join(syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1),
		syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	if err != nil {
		return "", err
	}
	bound, err := syscall.Getsockname(fd)
	inet, ok := bound.(*syscall.SockaddrInet4)
	if !ok {
		return "", err
	}
	return fmt.Sprint("127.0.0.1:", inet.Port), nil
}

// writeKeyStore writes a key and its self-signed certificate for 127.0.0.1 as PEM, and returns the certificate.
func writeKeyStore(path string) (string, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return "", err
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "kafka"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		return "", err
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return "", err
	}
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	store := append(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}), certificate...)
	return string(certificate), os.WriteFile(path, store, 0o600)
}
