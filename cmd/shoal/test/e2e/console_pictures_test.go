package e2e

import (
	"bytes"
	"cmp"
	"fmt"
	"image"
	"image/color"
	"image/draw"
	"image/png"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
)

// maxPictureBytes keeps the repository small, which holds every version of each picture.
const maxPictureBytes = 150_000

// TestPictures takes the manual's pictures of the console from the demo.
func TestPictures(t *testing.T) {
	dir := os.Getenv("SHOAL_SCREENSHOTS")
	if dir == "" {
		t.Skip("make pictures runs it")
	}
	chromium, err := exec.LookPath("chromium")
	if err != nil {
		t.Fatal("no chromium: apt-get install chromium")
	}
	var toReject atomic.Int32
	target := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if toReject.Add(-1) >= 0 {
			http.Error(w, "no open order for this press", http.StatusBadRequest)
		}
	}))
	t.Cleanup(target.Close)
	_, addrs := startDemo(t, fmt.Sprintf(`failure-detection: slow
connectors: [{name: erp, topics: [plant/+/+/data], http: {url: %q}}]
`, target.URL))
	p := &consolePage{openPage(t, chromium, "http://"+addrs[0]+"/console/")}
	p.resize(1280, 800)

	p.visit("#/readings")
	p.checkRowsOfPresses()
	p.shows("tbody tr.alarm", "fault") // the first press overheats within half a minute
	p.shows(".health", "Healthy")
	p.picture(filepath.Join(dir, "console.png"))

	p.click("Overview")
	p.checkRowsOfPresses()
	p.shows(".tiles", "online")
	p.picture(filepath.Join(dir, "console-overview.png"))

	p.click("Topics")
	p.find("the first press", fmt.Sprintf(`document.querySelector('.tree a[href$="%s"]')`, url.QueryEscape("plant/line-1/press-1/data")), "it.click()")
	p.shows(".chart h2", "temp")
	p.choose("Range", "Last 1 min")
	p.shows(".chart", "of each 200 ms")
	p.run("new Promise((done) => setTimeout(done, 35000))") // the history gets older than the range, and the press cools down
	p.picture(filepath.Join(dir, "console-chart.png"))

	p.click("Devices")
	p.shows("tbody", "demo-press-6")
	p.picture(filepath.Join(dir, "console-devices.png"))

	toReject.Store(3)
	p.click("Connectors")
	p.shows("tbody", "running")
	p.click("erp")
	p.awaitResult("the dead letters", `document.querySelectorAll("tbody tr").length`, "3")
	p.picture(filepath.Join(dir, "console-connector.png"))
}

// picture writes what the page shows as a PNG of 256 colours, which has a third of a screenshot's size.
func (p *consolePage) picture(path string) {
	p.t.Helper()
	p.run("document.activeElement.blur(); new Promise((done) => setTimeout(done, 1500))") // rates need a second answer
	var shot struct{ Data []byte }
	p.do("Page.captureScreenshot", nil, &shot)
	full, err := png.Decode(bytes.NewReader(shot.Data))
	must(p.t, err)
	small := image.NewPaletted(full.Bounds(), commonColours(full))
	draw.Draw(small, small.Rect, full, image.Point{}, draw.Src)
	var file bytes.Buffer
	must(p.t, (&png.Encoder{CompressionLevel: png.BestCompression}).Encode(&file, small))
	if file.Len() > maxPictureBytes {
		p.t.Errorf("%s has %d bytes, want at most %d", path, file.Len(), maxPictureBytes)
	}
	must(p.t, os.WriteFile(path, file.Bytes(), 0o644))
}

// commonColours returns up to 256 colours, the most common first. It skips those that look like an earlier one,
// or the shades of text would leave no place for the colours of thin lines.
func commonColours(picture image.Image) (palette color.Palette) {
	counts := map[color.RGBA]int{}
	for y := range picture.Bounds().Dy() {
		for x := range picture.Bounds().Dx() {
			counts[color.RGBAModel.Convert(picture.At(x, y)).(color.RGBA)]++
		}
	}
	const areaPixels, leastDistance = 2000, 14
	isNear := func(a, b uint8) bool { return max(a, b)-min(a, b) < leastDistance }
	for _, c := range slices.SortedFunc(maps.Keys(counts), func(a, b color.RGBA) int { return cmp.Compare(counts[b], counts[a]) }) {
		if counts[c] < areaPixels && len(palette) > 0 {
			if n := palette.Convert(c).(color.RGBA); isNear(c.R, n.R) && isNear(c.G, n.G) && isNear(c.B, n.B) {
				continue
			}
		}
		if palette = append(palette, c); len(palette) == 256 {
			break
		}
	}
	return palette
}
