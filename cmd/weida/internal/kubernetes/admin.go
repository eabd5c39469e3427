package kubernetes

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/cmd/weida/internal/nodefile"
	"weida/cmd/weida/internal/remote"
	"weida/internal/host/certs"
	"weida/internal/text/input/document"
)

// This file has what is done with the admin's Secret.

func (r *Release) adminPath(file string) string { return filepath.Join(r.scratch, adminFolder, file) }

// cluster needs loadAdmin.
func (r *Release) cluster() remote.Cluster {
	return remote.Cluster{ContextFlag: r.adminPath(contextFile)}
}

// loadAdmin reads the admin's Secret, which need not exist.
func (r *Release) loadAdmin(ctx context.Context) (err error) {
	if r.admin, err = r.kube.Secret(ctx, r.Name+"-admin"); err != nil {
		return err
	}
	return folder(r.admin.Data).write(r.adminPath(""))
}

func (r *Release) saveAdmin(ctx context.Context, f folder) error {
	if err := r.save(ctx, r.admin, f); err != nil {
		return err
	}
	return f.write(r.adminPath(""))
}

func (r *Release) adminContext() (c client.ContextFile, err error) {
	return c, nodefile.Read(r.adminPath(contextFile), &c)
}

// saveMembers writes the members to the admin's context and to the Secret for applications.
func (r *Release) saveMembers(ctx context.Context, members []status.Member) error {
	c, err := r.adminContext()
	if err != nil || len(members) == 0 { // a cluster that has just started lists none
		return err
	}
	c.Addresses, c.Nodes, c.Admins = nil, nil, nil
	for i := range members {
		address := r.address(members[i].Metadata.Name)
		c.Addresses = append(c.Addresses, address)
		c.Nodes = append(c.Nodes, members[i].Spec.Fingerprint)
		c.Admins = append(c.Admins, "https://"+address)
	}
	c.Admin, c.Admins = c.Admins[0], c.Admins[1:]
	text, err := document.Marshal(c)
	if err != nil {
		return err
	}
	if err := r.saveAdmin(ctx, folder(r.admin.Data).with(contextFile, text)); err != nil {
		return err
	}
	return r.saveConnect(ctx)
}

// saveConnect writes the Secret for applications: the authority's certificate, and a context for the key `client`.
func (r *Release) saveConnect(ctx context.Context) error {
	c, err := r.adminContext()
	if err != nil {
		return err
	}
	c.Keys, c.Name = ".", "client"
	text, err := document.Marshal(c)
	if err != nil {
		return err
	}
	s, err := r.kube.Secret(ctx, r.Name+"-connect")
	if err != nil {
		return err
	}
	return r.save(ctx, s, folder{authorityFile: r.admin.Data[authorityFile], contextFile: text})
}

// withIssuer returns a node's folder with an issuer for the hosts of the values. An issuer that has them stays, until
// it has less than two years left.
func (r *Release) withIssuer(node string, f folder) (folder, error) {
	hosts := slices.Concat([]string{r.host(node), r.host(node) + "." + r.Domain}, r.Hosts)
	list := strings.Join(hosts, "\n") + "\n"
	if string(f[hostsFile]) == list && r.issuerLasts(f) {
		return f, nil
	}
	authority, err := certs.LoadAuthority(r.adminPath(authorityFile), r.adminPath(authorityKey))
	if err != nil {
		return nil, fmt.Errorf("the Secret %s-admin needs %s and %s from the admin's folder: %w", r.Name, authorityFile,
			authorityKey, err)
	}
	issuer, err := authority.Issue(node, hosts, time.Now())
	return f.with(issuerFile, issuer).with(hostsFile, []byte(list)), err
}

func (r *Release) issuerLasts(f folder) bool {
	const renewBefore = 2 * 365 * 24 * time.Hour
	dir, err := r.copyOf(f)
	if err != nil {
		return false
	}
	source, err := certs.Open(certs.Files{Issuer: filepath.Join(dir, issuerFile)}, time.Now)
	return err == nil && time.Until(source.State().NotAfter) > renewBefore
}
