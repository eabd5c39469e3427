package client

import (
	"bytes"
	"testing"
)

func TestBodyInMemoryNeedsNoBuffer(t *testing.T) {
	content := bytes.Repeat([]byte("body "), pieceSize/2)
	for _, length := range []int{len(content), len(content) - 1} {
		var sent, hashed bytes.Buffer
		var buffer []byte
		b := outgoingBody{body: bytes.NewReader(content), length: int64(length)}
		err := b.writeTo(hashingWriter{&sent, &hashed}, &buffer)
		if err != nil || !bytes.Equal(sent.Bytes(), content[:length]) || !bytes.Equal(hashed.Bytes(), content[:length]) {
			t.Errorf("of %d bytes, %d were sent and %d hashed: %v", length, sent.Len(), hashed.Len(), err)
		}
		if length == len(content) && buffer != nil {
			t.Error("the body was copied")
		}
	}
}
