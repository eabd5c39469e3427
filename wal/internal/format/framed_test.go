package format

import (
	"bytes"
	"io"
	"testing"

	"weida/fsync/memfs"
	"weida/segment"
)

// A large body costs its writer and its reader a bounded number of bytes.
func TestBodyFileMemory(t *testing.T) {
	const n = 64 << 20
	b, ref := newDisk(t), segment.BodyRef{Term: 3, Seq: 1}
	chunk := bytes.Repeat([]byte("content "), 1<<17)
	seed := segment.File{Group: fileGroup, Salt: 1}
	w, err := CreateFramed(b.fs, b.fl, under(BodyName(ref)), seed, BodyHead(ref, n), FramedSize(n))
	must(t, err)
	var h segment.Hasher
	for range n / len(chunk) {
		_, err := io.MultiWriter(&h, w).Write(chunk)
		must(t, err)
	}
	if held := cap(w.content) + cap(w.record); held > 3*segment.FrameMax {
		t.Errorf("the writer holds %d bytes", held)
	}
	_, err = w.Finish(n)
	must(t, err)
	w.Bulk.Done()
	must(t, w.File.Close())
	b.fs.PowerCut(memfs.KeepAll, nil)
	r, err := OpenBody(b.fs, benchDir, fileGroup, segment.Commit{Ref: ref, Length: n, Digest: h.Sum()})
	must(t, err)
	got, err := r.WriteTo(io.Discard)
	if err != nil || got != n || cap(r.record) > 2*segment.FrameMax {
		t.Errorf("%d bytes, %v; the reader holds %d", got, err, cap(r.record))
	}
	must(t, r.Close())
}
