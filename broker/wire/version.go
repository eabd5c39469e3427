package wire

// AskVersion asks a node for the cluster version.
type AskVersion struct {
	Wanted uint64 // the node ignores it
}

// Type is TypeAskVersion.
func (*AskVersion) Type() Type { return TypeAskVersion }

func (f *AskVersion) encode(e *enc) { e.uint(f.Wanted) }
func (f *AskVersion) decode(d *dec) { f.Wanted = d.uint() }

// Version answers AskVersion.
type Version struct{ Cluster uint64 }

// Type is TypeVersion.
func (*Version) Type() Type { return TypeVersion }

func (f *Version) encode(e *enc) { e.uint(f.Cluster) }
func (f *Version) decode(d *dec) { f.Cluster = d.uint() }
