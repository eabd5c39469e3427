// Package pattern compiles the regular expressions that users write. A short one can have millions of instructions,
// because a repeat copies its operand. Such a one is refused before those are made.
package pattern

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
)

// StepsMax limits the instructions of every pattern. Matching takes up to that many steps for each byte.
const StepsMax = 10_000

// ErrCost is the cause of the error for a pattern with too many instructions.
var ErrCost = errors.New("the pattern costs too much")

// Compile returns a pattern and the number of its instructions, which may be up to limit. An error is ErrCost or a
// *syntax.Error.
func Compile(text string, limit int) (_ *regexp.Regexp, steps int, _ error) {
	limit = min(limit, StepsMax)
	parsed, err := syntax.Parse(text, syntax.Perl)
	if err != nil {
		return nil, 0, err
	}
	steps = estimate(parsed)
	if steps <= 2*limit { // the estimate can be too high, and the exact count is cheap now
		program, err := syntax.Compile(parsed.Simplify())
		if err != nil {
			return nil, 0, err
		}
		steps = len(program.Inst)
	}
	if steps > limit {
		return nil, 0, fmt.Errorf("%w: it takes up to %d steps for each byte, and the limit is %d; shorten it, or "+
			"lower its counts of repeats", ErrCost, steps, limit)
	}
	compiled, err := regexp.Compile(text)
	return compiled, steps, err
}

// estimate returns an upper bound of the instructions for a parse tree. The parser limits the depth and the product of
// nested repeats, so the sum cannot overflow.
func estimate(re *syntax.Regexp) (steps int) {
	for _, sub := range re.Sub {
		steps += estimate(sub)
	}
	switch re.Op {
	case syntax.OpLiteral:
		return len(re.Rune)
	case syntax.OpConcat:
		return steps
	case syntax.OpAlternate:
		return steps + len(re.Sub)
	case syntax.OpCapture, syntax.OpStar:
		return steps + 2
	case syntax.OpRepeat:
		return max(re.Min, re.Max, 1)*steps + max(re.Max-re.Min, 2)
	default:
		return steps + 1
	}
}
