package input

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"strconv"
	"strings"
)

// ErrNotNumber is returned for text that is no whole number of 0 or more, when there is no more specific cause.
var ErrNotNumber = errors.New("not a whole number")

// ErrTooLarge is returned for a number that its type cannot hold.
var ErrTooLarge = errors.New("the number is too large")

var (
	// The lengths are bounded because the exact value is computed.
	decimalNumber = regexp.MustCompile(`^[0-9]{1,40}(\.[0-9]{0,40})?([eE][-+]?[0-9]{1,2})?$`)
	basePrefix    = regexp.MustCompile(`^0[xXoObB][0-9a-fA-F_]+$`)
	// 1.000 is one in some countries and a thousand in others.
	groupedDigits = regexp.MustCompile(`^[1-9][0-9]{0,2}([.,' \x{a0}\x{202f}][0-9]{3})+$`)
	sizeWithUnit  = regexp.MustCompile(`^(.*?[0-9])\s*([kKmMgGtT][iI]?[bB]?|B)$`)
)

// numberMax is more bytes than any number or size has.
const numberMax = 100

// ParseUint reads a whole number of 0 or more. Leading zeros do not mean octal: 0100 is 100. It also accepts 1_000,
// 1000.0, 1e6 and the prefixes 0x, 0o and 0b.
func ParseUint(s string) (uint64, error) {
	s = strings.TrimPrefix(strings.TrimSpace(s), "+")
	if len(s) > numberMax {
		return 0, ErrNotNumber
	}
	if n, err := strconv.ParseUint(s, 10, 64); err == nil {
		return n, nil
	}
	if groupedDigits.MatchString(s) {
		return 0, errors.New("write it without separators between the digits")
	}
	value := exactValue(s)
	switch {
	case value == nil || !value.IsInt():
		return 0, ErrNotNumber
	case !value.Num().IsUint64():
		return 0, ErrTooLarge
	}
	return value.Num().Uint64(), nil
}

// exactValue returns the value of a number without a sign, or nil.
func exactValue(s string) *big.Rat {
	if basePrefix.MatchString(s) {
		if n, ok := new(big.Int).SetString(s, 0); ok {
			return new(big.Rat).SetInt(n)
		}
		return nil
	}
	digits := strings.ReplaceAll(s, "_", "")
	if strings.HasPrefix(s, "_") || !decimalNumber.MatchString(digits) {
		return nil
	}
	value, _ := new(big.Rat).SetString(digits)
	return value
}

// ParseSize reads a number of bytes that fits in an int64. Ki, Mi, Gi and Ti, with or without B, are powers of 1024.
// kB, KB, MB, GB and TB are powers of 1000. Units such as M and mb are refused, because programs disagree on them.
func ParseSize(s string) (uint64, error) {
	s = strings.TrimSpace(s)
	if len(s) > numberMax {
		return 0, ErrNotNumber
	}
	number, factor := s, uint64(1)
	if m := sizeWithUnit.FindStringSubmatch(s); m != nil && !basePrefix.MatchString(s) {
		var err error
		if factor, err = unitFactor(m[2]); err != nil {
			return 0, err
		}
		number = m[1]
	}
	n, err := ParseUint(number)
	switch {
	case errors.Is(err, ErrNotNumber) && factor > 1 && exactValue(number) != nil:
		return 0, errors.New("write a fraction in a smaller unit, as 1536MiB for 1.5GiB")
	case err != nil:
		return 0, err
	case n > math.MaxInt64/factor:
		return 0, ErrTooLarge
	}
	return n * factor, nil
}

func unitFactor(unit string) (uint64, error) {
	if unit == "B" {
		return 1, nil
	}
	prefix, rest := strings.ToUpper(unit[:1]), unit[1:]
	var base uint64
	switch {
	case strings.HasPrefix(strings.ToLower(rest), "i"):
		base = 1024
	case rest == "B":
		base = 1000
	default:
		return 0, fmt.Errorf("the unit %s is ambiguous: write %siB for powers of 1024 or %[2]sB for powers of 1000",
			unit, prefix)
	}
	factor := base
	for range strings.Index("KMGT", prefix) {
		factor *= base
	}
	return factor, nil
}
