package checker

import (
	"fmt"
	"slices"

	"weida/broker/control"
	machine "weida/broker/queue"
	"weida/broker/wire"
	"weida/internal/lists"
	"weida/segment"
)

// BodyForm says how a compressed body is stored, as in "s2 medium".
type BodyForm string

func formOf(codec control.Compression, class string) BodyForm {
	return BodyForm(string(codec) + " " + class)
}

// BodyForms is a set of forms.
type BodyForms []BodyForm

// Add adds the forms that the set lacks.
func (f *BodyForms) Add(list ...BodyForm) {
	*f = lists.AppendNew(*f, list...)
}

// addBody adds the form of a stored body, if that is compressed.
func (f *BodyForms) addBody(codec machine.Codec, stored segment.Commit) {
	class := "inline"
	if stored.Large {
		class = "large"
	} else if segment.IsMedium(stored.Length) {
		class = "medium"
	}
	switch wire.Codec(codec) {
	case wire.S2:
		f.Add(formOf(control.CompressionS2, class))
	case wire.Zstd:
		f.Add(formOf(control.CompressionZstd, class))
	case wire.NoCodec:
	}
}

// Check returns an error unless the set has a form of each size class with the codec.
func (f *BodyForms) Check(codec control.Compression) error {
	for _, class := range []string{"inline", "medium", "large"} {
		if form := formOf(codec, class); !slices.Contains(*f, form) {
			return fmt.Errorf("no disk holds a body as %q; the compressed bodies are %q", form, *f)
		}
	}
	return nil
}
