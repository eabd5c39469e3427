//go:build system

package pagetest

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/chromedp/chromedp"
)

const narrowWidth, wideWidth = 360, 1280

// unlabelled lists the visible controls that have no name for a screen reader.
const unlabelled = `[...document.querySelectorAll("input, select, textarea, button, a")].filter((e) =>
	e.checkVisibility() && !e.ariaLabel && !e.labels?.length && !(e.matches("a, button") && e.innerText)
).map((e) => e.outerHTML).join()`

// inspect checks that every control has a label, and that the page and its dialog fit a narrow window. If
// WEIDA_PICTURES names a directory, it saves a picture of both widths there.
func (p *tab) inspect(name string) {
	p.t.Helper()
	if controls := eval[string](p, unlabelled); controls != "" {
		p.t.Errorf("%s: no label: %s", name, controls)
	}
	for _, size := range [][2]int64{{narrowWidth, 700}, {wideWidth, 900}} {
		p.do(chromedp.EmulateViewport(size[0], size[1]))
		p.await(fmt.Sprint("innerWidth === ", size[0]))
		p.assert(`[...document.querySelectorAll("html, dialog, .content, .card")]
			.every((e) => e.scrollWidth <= e.clientWidth)`)
		dir := os.Getenv("WEIDA_PICTURES")
		if dir == "" {
			continue
		}
		shot := chromedp.FullScreenshot(100)
		if eval[bool](p, visible("#dialog")) {
			shot = chromedp.CaptureScreenshot()
		}
		p.savePicture(filepath.Join(dir, fmt.Sprintf("%s-%d.png", name, size[0])), shot)
	}
}

func (p *tab) savePicture(path string, shot chromedp.Action[[]byte]) {
	p.t.Helper()
	picture, err := chromedp.Run(p.ctx, shot)
	check(p.t, err)
	check(p.t, os.WriteFile(path, picture, 0o644))
}
