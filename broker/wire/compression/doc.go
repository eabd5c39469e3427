// Package compression compresses and decompresses the bodies of messages, for the client and for the node.
//
// A compressed body is a list of blocks, and then the 16-byte digest of the original. A block is a length of 4 bytes,
// big-endian, and that many bytes: one S2 block or zstd frames. It decodes to BlockSize bytes of the original, or to
// all that remain if they are fewer. After a length of 0, the rest of the original follows as it is. The codec and the
// original's length are kept beside the body.
//
// Blocks are independent, so reading a body takes about two blocks of memory, whatever the body claims.
package compression
