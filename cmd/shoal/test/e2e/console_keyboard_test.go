package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// TestConsoleDemoByKeyboard: without a pointer, a new user of the demo opens each page of the menu, charts a value, reads a topic
// of their own, and adds a user. The focus is always in view.
//
//test:long
func TestConsoleDemoByKeyboard(t *testing.T) {
	skipIfShort(t)
	mqtt, http := startDemo(t, "failure-detection: slow\n")
	p := openConsole(t, http[0])
	p.checkRowsOfPresses()
	open := func(title string) {
		t.Helper()
		p.tabTo(title, "nav a", backwards)
		p.pressKey("Enter")
		p.shows("nav [aria-current]", title)
		p.awaitResult("the focus on "+title, "document.activeElement.tagName", "H1")
	}
	for title := range strings.SplitSeq(p.run(`[...document.querySelectorAll("nav a:not([aria-current])")].map((a) => a.innerText).join()`), ",") {
		open(title)
		p.tabTo("Skip to the content", "a", forwards) // through the whole page
		p.pressKey("Enter")
		p.lacks("main", "There is no answer")
	}

	open("Readings")
	p.checkRowsOfPresses()
	p.tabTo("", "a.value:not(.text)", forwards)
	p.pressKey("Enter")
	p.shows(".chart", "from history plant")
	p.awaitResult("the focus on the chart", "document.activeElement.ariaLabel", "Chart")
	p.tabTo("Zoom in", "button", forwards)
	p.pressKey("Enter")
	p.awaitResult("the range in the link", `location.hash.includes("range=")`, "true")
	p.tabTo("Close the chart", "button", backwards)
	p.pressKey("Enter")
	p.awaitResult("the focus on the value", `document.activeElement.matches("a.value")`, "true")
	p.tabTo("Wall view", "a", backwards)
	p.pressKey("Enter")
	p.shows(".wall", "press-1")
	p.pressKey("Escape")

	own := mqtttest.DialTest(t, mqtt[0], packet.V5)
	own.Connect(mqtttest.ID("own"))
	own.Publish("plant/lab/scale", `{"grams":512}`, 1)
	p.shows("tbody", "scale")
	p.tabTo("Topic Filter", "input", forwards)
	p.press("plant/lab/#") // Tab has selected the former text
	p.shows(".unfit", "none of the chosen columns")
	p.shows("tbody", "512")
	p.look("a filter without the chosen columns")
	p.tabTo("Reset the columns", "button", forwards)
	p.pressKey("Enter")
	p.lacks("main", "none of the chosen columns")
	p.shows("tbody", "512")

	open("Topics")
	p.shows(".tree", "plant/")
	p.tabTo("data", ".tree a", forwards)
	p.pressKey("Enter")
	p.shows(".chart h2", "temp")
	p.tabTo("pressure", "input", forwards)
	p.press(" ")
	p.shows(".chart h2", "pressure")
	p.tabTo("Compare…", "button", forwards)
	p.pressKey("Enter")
	p.shows("dialog", "Compare with other topics")
	p.tabTo("Done", "button", forwards)
	p.pressKey("Enter")
	p.awaitResult("the focus after the dialog", "document.activeElement.innerText", "Compare…")

	open("Users")
	p.tabTo("Add user…", "button", forwards)
	p.pressKey("Enter")
	p.shows("dialog", "Name")
	p.press("scale")
	p.pressKey("Enter")
	p.shows("dialog", "Copy the password now")
	p.tabTo("Close", "button", forwards)
	p.pressKey("Enter")
	p.shows("tbody", "scale")
}

// These are the modifiers of Tab in the DevTools protocol.
const forwards, backwards = 0, 8

// pressKey presses Enter, Escape or Tab.
func (p *consolePage) pressKey(key string, modifiers ...int) {
	p.t.Helper()
	event := map[string]any{"key": key, "code": key, "windowsVirtualKeyCode": map[string]int{"Tab": 9, "Enter": 13, "Escape": 27}[key]}
	if key == "Enter" {
		event["text"] = "\r"
	}
	for _, m := range modifiers {
		event["modifiers"] = m
	}
	for _, event["type"] = range []any{"keyDown", "keyUp"} {
		p.do("Input.dispatchKeyEvent", event, nil)
	}
}

// tabTo presses Tab until the focus is on an element with a selector and, unless that is empty, a name. Each element on the way
// must show that it has the focus, and must not be covered.
func (p *consolePage) tabTo(name, selector string, direction int) {
	p.t.Helper()
	const maxStops = 300
	for range maxStops {
		p.pressKey("Tab", direction)
		switch state := p.run(fmt.Sprintf(`((it, name) => {
			if (it === document.body) return "";
			it.scrollIntoView({block: "nearest"}); // rows that have come since may have moved it
			const isInView = [...it.getClientRects()].some((box) => [0.1, 0.5, 0.9].some((share) => {
				const [top, bottom] = [Math.max(box.top, 0), Math.min(box.bottom, innerHeight)];
				const found = document.elementFromPoint(box.x + box.width / 2, top + share * (bottom - top));
				return it.contains(found) || it.labels?.[0]?.contains(found);
			}));
			const isMarked = getComputedStyle(it).outlineStyle !== "none" || it.type === "datetime-local"; // its button has its own ring
			if (!isInView || !isMarked) return it.outerHTML.slice(0, 300);
			return it.matches(%q) && (!name || (it.ariaLabel ?? (it.labels?.[0] ?? it).innerText.trim()) === name) ? "found" : "";
		})(document.activeElement, %q)`, selector, name)); state {
		case "found":
			return
		case "":
		default:
			p.t.Fatalf("on %s, the focus cannot be seen: %s", p.run("location.hash"), state)
		}
	}
	p.t.Fatalf("Tab does not reach %s %q: %s", selector, name, p.text("body"))
}
