package control

import (
	"bytes"
	"maps"
	"slices"

	"weida/internal/lists"
	"weida/internal/varint"
)

// issuerTable holds the issuers by name. A stored issuer is replaced, never changed.
type issuerTable map[string]*Issuer

// Issuers returns all issuers in order of name. Their lists and maps are shared and must not be changed.
func (s *State) Issuers() []Issuer {
	return lists.Map(slices.Sorted(maps.Keys(s.issuers)), func(name string) Issuer { return *s.issuers[name] })
}

// withURL returns the issuer that has a URL, or nil.
func (t issuerTable) withURL(url string) *Issuer {
	for _, i := range t {
		if i.Spec.URL == url {
			return i
		}
	}
	return nil
}

// validateIssuer is Mutation.validate for an Issuer, apart from the checks that all resources share.
func (m *Mutation) validateIssuer(refuse func(string, string, ...any) *Error) *Error {
	switch {
	case m.Drain != nil:
		return refuse("drain", "an issuer holds no messages and is deleted at once, so it takes no drain deadline")
	case m.Queue != nil || m.Connector != nil || m.Node != nil || (m.Issuer == nil) != (m.Verb == Delete):
		return refuse("spec", "a change of an issuer carries its spec, and its deletion carries none")
	case m.Verb == Delete:
		return nil
	}
	if why := clientNameFlaw(m.Name); why != "" {
		return refuse("metadata.name", "metadata.name %s", why)
	}
	if field, why := m.Issuer.flaw(); field != "" {
		return refuse(field, "%s %s", field, why)
	}
	return nil
}

// mutate applies a valid mutation that the cluster version allows.
func (t *issuerTable) mutate(m *Mutation, h *history) Result {
	old := (*t)[m.Name]
	meta := Metadata{Name: m.Name, UID: h.index, CreationTimestamp: m.At}
	var current *Metadata
	var res Result
	if old != nil {
		meta, current, res.Issuer = old.Metadata, &old.Metadata, new(*old)
	}
	res.Err = m.admit(current, len(*t), issuersMax)
	if res.Err != nil {
		return res
	}
	event := Modified
	if m.Verb == Delete {
		delete(*t, m.Name)
		event, res.Removed, res.Issuer.Metadata.ResourceVersion = Deleted, true, h.index
	} else {
		switch other := t.withURL(m.Issuer.URL); {
		case other != nil && other != old:
			res.Err = invalid(m.Kind, m.Name, "spec.url", "spec.url is that of the issuer %q; add the rules there",
				other.Metadata.Name)
			return res
		case old == nil:
			event = Added
		case bytes.Equal(old.Spec.append(nil), m.Issuer.append(nil)):
			return res
		}
		meta.Generation, meta.ResourceVersion = meta.Generation+1, h.index
		res.Issuer = new(*t.put(meta, *m.Issuer))
	}
	res.Changed = true
	h.add(Change{Version: h.index, Event: event, Kind: m.Kind, Name: m.Name, UID: meta.UID, Issuer: new(*res.Issuer)})
	return res
}

func (t *issuerTable) put(meta Metadata, spec IssuerSpec) *Issuer {
	i := &Issuer{KindIssuer, meta, spec.clone(), Status{ObservedGeneration: meta.Generation, Phase: Ready}}
	insert(t, meta.Name, i)
	return i
}

func (s *IssuerSpec) append(b []byte) []byte {
	b = appendText(appendText(appendText(b, s.URL), s.Audience), s.CA)
	b = appendTexts(appendText(b, s.Login.ClientID), s.Login.Scopes)
	b = varint.Append(b, uint64(len(s.Rules)))
	for _, r := range s.Rules {
		b = varint.Append(appendText(b, r.Client), uint64(len(r.Claims)))
		for _, name := range slices.Sorted(maps.Keys(r.Claims)) {
			b = appendText(appendText(b, name), r.Claims[name])
		}
	}
	return b
}

// issuerSpec reads the rest of d.
func (d *decoder) issuerSpec() IssuerSpec {
	encoded := d.Rest
	s := IssuerSpec{URL: d.text(), Audience: d.text(), CA: d.text(), Login: IssuerLogin{d.text(), d.texts()}}
	for range d.count(2) {
		r := IssuerRule{Client: d.text(), Claims: make(map[string]string)}
		for range d.count(2) {
			name := d.text()
			r.Claims[name] = d.text()
		}
		s.Rules = append(s.Rules, r)
	}
	if !bytes.Equal(s.append(nil), encoded) {
		d.Fail("the claims are not in order, or more follows them")
	}
	return s
}

func (m *Mutation) writeIssuer(add func([]byte)) {
	if m.Issuer != nil {
		add(m.Issuer.append(nil))
	}
}

func (m *Mutation) readIssuer(d *decoder) { m.Issuer = new(d.issuerSpec()) }

// writeIssuers adds the metadata and the spec of each, in order of name.
func (s *State) writeIssuers(add func([]byte)) {
	for _, i := range s.Issuers() {
		add(i.Spec.append(appendMetadata(nil, &i.Metadata)))
	}
}

func (s *State) readIssuer(d *decoder) {
	meta, spec := d.metadata(), d.issuerSpec()
	why := ""
	if s.issuers[meta.Name] != nil || s.issuers.withURL(spec.URL) != nil {
		why = "the name or the URL is repeated"
	}
	d.check(s, KindIssuer, &meta, &Status{Phase: Ready}, "", why)
	if d.Err == nil {
		s.issuers.put(meta, spec)
	}
}
