// Package plot draws the rates of brokers against the number of queues or the body size.
package plot

import (
	"bytes"
	"cmp"
	"fmt"
	"html"
	"math"
	"slices"
	"strconv"
	"strings"

	"weida/broker/api/wording"
	"weida/internal/lists"
	"weida/internal/text/input"
)

// The plot's geometry, in pixels.
const (
	panelWidth   = 440
	panelHeight  = 290
	headerHeight = 76
	footerHeight = 30
	noteHeight   = 18
	axesLeft     = 52 // inside a panel
	axesTop      = 58
	axesWidth    = panelWidth - axesLeft - 20
	axesHeight   = panelHeight - axesTop - 46
)

// plotStyle has a light and a dark scheme. The plot draws its own background, so it is legible on a page of either.
const plotStyle = `<style>
text{font:12px -apple-system,"Segoe UI",Helvetica,Arial,"DejaVu Sans",sans-serif;fill:#59636e}
.title{font-size:14px;font-weight:600;fill:#1f2328}.value{font-size:11px;font-weight:600;fill:#0969da}
.value{stroke:#fff;stroke-width:4;stroke-linejoin:round;paint-order:stroke}
.page{fill:#fff;stroke:#d1d9e0}.grid{stroke:#e6eaef}
polyline,.key,.limit{fill:none;stroke-width:2;stroke-linejoin:round}
g{stroke:currentColor;fill:currentColor}
.b0{color:#0969da}.b1{color:#bc4c00}.b2{color:#818b98}.b3{color:#8250df}.b4{color:#1a7f37}.value.written{fill:#1a7f37}
.value.s2{fill:#1b7c83}.b5{color:#bf3989}.b6{color:#1b7c83}.b7{color:#9a6700}.b8{color:#bc4c00}.b9{color:#8250df}
.b2 polyline,.b2 .key,.b8 polyline,.b8 .key,.b9 polyline,.b9 .key{stroke-dasharray:5 4}
.b10{color:#cf222e}.b11{color:#bc4c00}.b12{color:#818b98}.b13{color:#bf3989}.b14{color:#8250df}.value.redo{fill:#8250df}
.b11 polyline,.b11 .key,.b12 polyline,.b12 .key,.b13 polyline,.b13 .key{stroke-dasharray:2 3}
@media (prefers-color-scheme:dark){
text{fill:#9198a1}.title{fill:#f0f6fc}.value{fill:#4493f8;stroke:#0d1117}
.page{fill:#0d1117;stroke:#3d444d}.grid{stroke:#262c36}
.b0{color:#4493f8}.b1{color:#f0883e}.b2{color:#9198a1}.b3{color:#ab7df8}.b4{color:#3fb950}.value.written{fill:#3fb950}
.value.s2{fill:#39c5cf}.b5{color:#db61a2}.b6{color:#39c5cf}.b7{color:#d29922}.b8{color:#f0883e}.b9{color:#ab7df8}
.b10{color:#f85149}.b11{color:#f0883e}.b12{color:#9198a1}.b13{color:#db61a2}.b14{color:#ab7df8}.value.redo{fill:#ab7df8}
}
</style>
`

// Image is a plot with one or more panels.
type Image struct {
	Title, Footer string
	Brokers       []Broker // the first is drawn on top
	// Parts are lists of points that differ only in their queues and bytes. Each has panels of its own.
	Parts [][]Point
}

// Broker is the style of a curve.
type Broker struct {
	Name, Label string
	Colour      int // the number of a class in plotStyle
	FailedAt    int // the number of queues at which its curve ends with a cross, or 0
}

// Point holds the brokers' rates for one load.
type Point struct {
	Queues, Bytes int
	InFlight      int     // 0 in an open loop
	Offered       float64 // messages a second of an open loop, or 0
	Consume       bool
	Marks         []Mark
}

// Mark is one broker's rate in messages a second.
type Mark struct {
	Broker           string
	Median, Min, Max float64
	Labelled         bool // it shows its value
}

// panel is one chart: the rate against the number of queues, or MB/s against the body size.
type panel struct {
	points   []Point // in the order of the horizontal axis
	byQueues bool
	brokers  []Broker
}

// panels returns a panel for each part. A part with several queue counts has one for each body size.
func (s *Image) panels() (list []panel) {
	for _, part := range s.Parts {
		points := slices.Clone(part)
		slices.SortFunc(points, func(a, b Point) int { return cmp.Or(a.Bytes-b.Bytes, a.Queues-b.Queues) })
		byQueues := slices.ContainsFunc(points, func(p Point) bool { return p.Queues != points[0].Queues })
		for i, p := range points {
			if i == 0 || byQueues && p.Bytes != points[i-1].Bytes {
				list = append(list, panel{byQueues: byQueues, brokers: s.Brokers})
			}
			last := &list[len(list)-1]
			last.points = append(last.points, p)
		}
	}
	return list
}

// svg is an image that is being drawn.
type svg struct{ bytes.Buffer }

func (g *svg) text(x, y float64, class, anchor, text string) {
	fmt.Fprintf(g, `<text x="%.0f" y="%.0f" class="%s" text-anchor="%s">%s</text>`+"\n", x, y, class, anchor,
		html.EscapeString(text))
}

// legend draws a key for each broker, and returns the height of the lines after the first.
func (g *svg) legend(brokers []Broker, width float64) (extra int) {
	const margin, lineHeight = 20, 20
	x := float64(margin)
	for _, b := range brokers {
		length := 30 + 6.2*float64(len(b.Label))
		if x > margin && x+length > width-margin {
			x, extra = margin, extra+lineHeight
		}
		fmt.Fprintf(g, `<g class="b%d"><path class="key" d="M%.0f %dh24"/></g>`+"\n", b.Colour, x, 52+extra)
		g.text(x+30, float64(56+extra), "", "start", b.Label)
		x += length + 30
	}
	return extra
}

// SVG draws the image, with two panels in a row.
func (s *Image) SVG() []byte {
	panels := s.panels()
	crosses := slices.ContainsFunc(s.Brokers, func(b Broker) bool { return b.FailedAt > 0 })
	const width = 2 * panelWidth
	var g, legend svg
	top := headerHeight + legend.legend(s.Brokers, width)
	height := top + (len(panels)+1)/2*panelHeight + footerHeight
	if crosses {
		height += noteHeight
	}
	fmt.Fprintf(&g, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" `+
		`role="img">`+"\n<title>%s</title>\n%s", width, height, html.EscapeString(s.Title), plotStyle)
	fmt.Fprintf(&g, `<rect class="page" x=".5" y=".5" width="%d" height="%d" rx="6"/>`+"\n", width-1, height-1)
	g.text(20, 30, "title", "start", s.Title)
	g.Write(legend.Bytes())
	for i, p := range panels {
		p.draw(&g, float64(i%2*panelWidth), float64(top+i/2*panelHeight))
	}
	if crosses {
		g.text(20, float64(height-14-noteHeight), "", "start",
			"A cross marks the number of queues at which a broker was not ready in time, or has failed.")
	}
	g.text(20, float64(height-14), "", "start", s.Footer)
	g.WriteString("</svg>\n")
	return g.Bytes()
}

// labels returns the panel's title, the line below it, and the name of the horizontal axis.
func (p panel) labels() (title, subtitle, axis string) {
	first, last := p.points[0], p.points[len(p.points)-1]
	title = "Publish"
	if first.Consume {
		title = "Publish, deliver and settle"
	}
	flight := fmt.Sprintf("%d in flight", first.InFlight)
	if first.Offered > 0 {
		flight = fmt.Sprintf("%g offered a second", first.Offered)
	} else if last.InFlight != first.InFlight {
		flight = fmt.Sprintf("%d or %d in flight", first.InFlight, last.InFlight)
	}
	if p.byQueues {
		return title + ", " + input.SizeName(int64(first.Bytes)), "thousand messages a second; " + flight, "queues"
	}
	return title + ", " + wording.Amount(uint64(first.Queues), "queue"), "MB a second; " + flight, "body size"
}

// value converts a rate at a point to the unit of the vertical axis.
func (p panel) value(at Point, rate float64) float64 {
	if p.byQueues {
		return rate / 1e3
	}
	return rate * float64(at.Bytes) / 1e6
}

// tickStep returns the least of 1, 2 or 5 times a power of ten that reaches highest in five steps.
func tickStep(highest float64) float64 {
	power := math.Pow(10, math.Floor(math.Log10(highest/5)))
	for _, factor := range []float64{1, 2, 5} {
		if 5*factor*power >= highest {
			return factor * power
		}
	}
	return 10 * power
}

// axes maps a panel's points and values to pixels.
type axes struct {
	left, top float64
	points    int
	limit     float64 // the value at the top
}

func (a axes) x(point int) float64 { return a.left + axesWidth*(float64(point)+0.5)/float64(a.points) }

func (a axes) y(value float64) float64 { return a.top + axesHeight*(1-value/a.limit) }

func (p panel) draw(g *svg, left, top float64) {
	highest := 1e-3
	for _, at := range p.points {
		for _, r := range at.Marks {
			highest = max(highest, p.value(at, r.Max))
		}
	}
	step := tickStep(highest)
	ticks := math.Ceil(highest / step)
	a := axes{left + axesLeft, top + axesTop, len(p.points), ticks * step}
	title, subtitle, axis := p.labels()
	g.text(left+20, top+16, "title", "start", title)
	g.text(left+20, top+34, "", "start", subtitle)
	for i := range int(ticks) + 1 {
		v := float64(i) * step
		fmt.Fprintf(g, `<path class="grid" d="M%.0f %.0f.5h%d"/>`+"\n", a.left, a.y(v), axesWidth)
		g.text(a.left-8, a.y(v)+4, "", "end", strconv.FormatFloat(v, 'g', 6, 64))
	}
	for i, at := range p.points {
		label := strconv.Itoa(at.Queues)
		if !p.byQueues {
			label = strings.ReplaceAll(input.SizeName(int64(at.Bytes)), " ", "")
		}
		g.text(a.x(i), a.y(0)+17, "", "middle", label)
	}
	g.text(a.left+axesWidth/2, a.y(0)+34, "", "middle", axis)
	for _, b := range slices.Backward(p.brokers) {
		p.drawCurve(g, a, b)
	}
	for i, at := range p.points {
		p.drawValues(g, a, i, at)
	}
}

// valueClasses are the classes of labels in plotStyle, by the colour of their curve.
var valueClasses = map[int]string{4: "value written", 6: "value s2", 14: "value redo"}

// drawValues labels the marks at one point. Of two, the higher is labelled above and the lower beside its mark.
func (p panel) drawValues(g *svg, a axes, i int, at Point) {
	rows := lists.Filter(at.Marks, func(m Mark) bool { return m.Labelled })
	slices.SortFunc(rows, func(a, b Mark) int { return cmp.Compare(b.Median, a.Median) })
	for k, r := range rows {
		colour := lists.First(p.brokers, func(b Broker) bool { return b.Name == r.Broker }).Colour
		class, v := cmp.Or(valueClasses[colour], "value"), p.value(at, r.Median)
		if label := strconv.FormatFloat(v, 'f', 1, 64); k == 0 {
			g.text(a.x(i), a.y(p.value(at, r.Max))-7, class, "middle", label)
		} else {
			g.text(a.x(i)-6, min(a.y(v)+12, a.y(0)-2), class, "end", label)
		}
	}
}

// drawLimit draws a cross on the axis if a broker has left the sweep at a point. Those at one point stand in a row.
func (p panel) drawLimit(g *svg, a axes, i int, broker Broker) {
	here := lists.Filter(p.brokers, func(b Broker) bool { return b.FailedAt == p.points[i].Queues })
	if k := slices.Index(here, broker); k >= 0 && p.byQueues {
		fmt.Fprintf(g, `<path class="limit" d="M%.1f %.1fl7 7m0-7l-7 7"/>`, a.x(i)+float64(10*k-5*len(here))+1.5, a.y(0)-3.5)
	}
}

func (p panel) drawCurve(g *svg, a axes, broker Broker) {
	var line []string
	fmt.Fprintf(g, `<g class="b%d">`, broker.Colour)
	for i, at := range p.points {
		r, ok := lists.Lookup(at.Marks, func(m Mark) bool { return m.Broker == broker.Name })
		if !ok {
			p.drawLimit(g, a, i, broker)
			continue
		}
		x, y := a.x(i), a.y(p.value(at, r.Median))
		line = append(line, fmt.Sprintf("%.1f,%.1f", x, y))
		fmt.Fprintf(g, `<path d="M%.1f %.1fV%.1f"/><circle cx="%.1f" cy="%.1f" r="3"/>`,
			x, a.y(p.value(at, r.Min)), a.y(p.value(at, r.Max)), x, y)
	}
	fmt.Fprintf(g, `<polyline points="%s"/></g>`+"\n", strings.Join(line, " "))
}
