package pattern

import (
	"errors"
	"fmt"
	"math"
	"runtime"
	"strings"
	"testing"
)

func TestCostlyPatternIsRefusedBeforeItIsCompiled(t *testing.T) {
	letters := strings.Repeat("ab", 1500)
	for _, form := range []string{"(%s){1000}", "(?i)(%s){0,1000}", "((%s){30}x){30,}"} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, _, err := Compile(fmt.Sprintf(form, letters), math.MaxInt)
		runtime.ReadMemStats(&after)
		if used := after.TotalAlloc - before.TotalAlloc; !errors.Is(err, ErrCost) || used > 1<<20 {
			t.Errorf("%s allocated %d bytes, and gave %v", form, used, err)
		}
	}
}

func TestLimitIsExact(t *testing.T) {
	for _, text := range []string{"", `^order \d{4}$`, "(a|bc|d*){3,40}", "(x?)*y{7,}", `(?i)[\w.]{1,255}`} {
		_, steps, err := Compile(text, StepsMax)
		_, _, at := Compile(text, steps)
		_, _, below := Compile(text, steps-1)
		if err != nil || at != nil || !errors.Is(below, ErrCost) {
			t.Errorf("%q has %d steps (%v); that limit gives %v, and a lower one %v", text, steps, err, at, below)
		}
	}
}
