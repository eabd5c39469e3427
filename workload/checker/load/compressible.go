package load

// CompressibleLength returns the length of the compressible body number n. Once they are compressed, the first Samples
// bodies are large, medium and inline. Compression changes the size class of some later ones, and most are inline.
func CompressibleLength(n int) int {
	uneven := n * 131 % 4096
	switch {
	case n%200 == 0:
		return 2600<<10 + uneven
	case n%200 == 100:
		return 1200<<10 + uneven
	case n%40 == 1:
		return 200<<10 + uneven
	case n%40 == 21:
		return 80<<10 + uneven
	}
	return 2<<10 + uneven
}

// Samples is the number of bodies of CompressibleLength that cover all size classes.
const Samples = 3

// MakeCompressible turns random bytes into printable text that S2 and zstd shrink by a third to a half.
func MakeCompressible(b []byte) {
	const period, random = 256, 160
	for i := range b {
		if i%period < random {
			b[i] = '#' + b[i]%92
		} else {
			b[i] = ' '
		}
	}
}
