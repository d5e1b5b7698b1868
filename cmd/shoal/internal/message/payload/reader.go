package payload

import (
	"bytes"
	"math"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug"
)

const (
	maxDepth = 32
	// MaxPositions bounds the items of a list that have no key, so that a waveform does not displace other fields.
	MaxPositions = 64
	// maxReadings bounds what Read returns, and maxFound what Find does.
	maxReadings, maxFound = 16 << 10, 128 << 10
)

// The texts of readings of the kind Unreadable, unless the payload is a text.
const binaryText, brokenText, tooManyText = "(binary)", "(broken JSON)", "(too many fields)"

const badText = "(bad quality)"

// Reader reads one message after another. The zero value is ready. It is not safe for concurrent use.
type Reader struct {
	// Keys are those of the history, or nil. ArrivalUs is when it has stored the next message. Without that, readings have no times.
	Keys      *Keys
	ArrivalUs uint64
	Glance    Glance

	document
	keys TopicKeys
	// path has the members that enclose what is being read, if there are Keys.
	path    []string
	samples int32
	source  *source // of the last document

	readings []Reading
	scope
	isCut bool
	// namesVary: another payload of the same shape may have other fields.
	namesVary bool
	// hasDoubt: an object has a bad quality.
	hasDoubt bool
	// failure says why a part has not been read.
	failure string
	shape   []byte // a buffer

	isSparkplug bool
	// These have the names of the metrics that are no readings, or none with a known name and sign: see Omitted.
	historical, undeclared []string
}

// scope is what a call wants of a message.
type scope struct {
	most int // readings
	// wanted is nil unless Find reads.
	wanted *Field
	// takesAll: ReadAll reads.
	takesAll bool
}

// Read returns the readings of a message, which are valid until the next call. isCut: fields are left out for their depth,
// the length of their names, or their positions in a long list.
func (r *Reader) Read(topic string, payload []byte) (readings []Reading, isCut bool) {
	r.read(topic, payload, scope{most: maxReadings})
	r.markEarlier()
	return r.readings, r.isCut
}

// ReadAll is Read for a caller that keeps few of the readings. It leaves out no item of a list.
func (r *Reader) ReadAll(topic string, payload []byte) []Reading {
	r.read(topic, payload, scope{most: maxFound, takesAll: true})
	r.markEarlier()
	return r.readings
}

// Find returns the readings of one field, which are valid until the next call. A batch has several. Each is named by keys,
// also if f names a position. birth is for Sparkplug B, and may be nil.
func (r *Reader) Find(topic string, payload []byte, f *Field, birth *Birth) []Reading {
	_, isSparkplug := sparkplug.ParseTopic(topic)
	if isSparkplug {
		r.read(topic, payload, scope{most: maxFound})
		r.resolve(birth)
	} else {
		r.read(topic, payload, scope{most: maxFound, wanted: f})
	}
	found := r.readings[:0]
	for _, x := range r.readings {
		if x.Kind == Plain && (x.Name == f.name || !isSparkplug && x.Name != "") {
			found = append(found, x)
		}
	}
	return found
}

func (r *Reader) read(topic string, payload []byte, s scope) {
	clear(r.readings)
	*r = Reader{Keys: r.Keys, ArrivalUs: r.ArrivalUs, document: document{spans: r.spans}, readings: r.readings[:0], scope: s, keys: r.Keys.For(topic), shape: r.shape}
	if t, ok := sparkplug.ParseTopic(topic); !ok || !r.readSparkplug(t, payload) {
		r.readText(payload)
	} else {
		r.namesVary, r.isSparkplug = true, true
	}
	if r.failure != "" {
		r.readings = append(r.readings, Reading{Kind: Unreadable, value: node{kind: bare, raw: r.failure}, context: context{source: r.source}})
	}
	if cap(r.spans) > maxReadings {
		r.spans = nil
	}
}

func (r *Reader) readText(payload []byte) {
	payload = bytes.TrimSpace(bytes.TrimPrefix(payload, []byte("\ufeff")))
	isJSON := len(payload) > 0 && (payload[0] == '{' || payload[0] == '[')
	// C ends a text with a zero byte. A short payload such as "9\x00" may be a binary integer, though.
	if end := bytes.IndexByte(payload, 0); end > 0 && (isJSON || end >= 2 && end == len(payload)-1) {
		payload = bytes.TrimSpace(payload[:end])
	}
	text, isUTF8 := string(payload), utf8.Valid(payload)
	if !isUTF8 {
		text = toUTF8(text)
	}
	if isJSON && r.readJSON(text) {
		return
	}
	value := node{kind: bare, raw: text}
	if endOfString(text) == len(text) {
		value.kind = quoted
	}
	switch n, _ := numberIn(value.text()); {
	case !math.IsNaN(n):
		r.add(Reading{value: value})
	case !isUTF8 || strings.ContainsFunc(text, func(c rune) bool { return c < '\t' }):
		r.failure = binaryText
	case strings.ContainsAny(text, "0123456789"): // such as temp=95
		r.add(Reading{Kind: Unreadable, value: value})
	default:
		r.add(Reading{value: value})
	}
}

// toUTF8 takes the bytes that are no UTF-8 for Windows-1252, which includes Latin-1.
func toUTF8(text string) string {
	var b strings.Builder
	for i := 0; i < len(text); {
		c, size := utf8.DecodeRuneInString(text[i:])
		if size == 1 && c == utf8.RuneError {
			c = charmap.Windows1252.DecodeByte(text[i])
		}
		b.WriteRune(c)
		i += size
	}
	return b.String()
}

// readJSON reads one document, or several in a row. It returns false for a text such as "[warn] hot".
func (r *Reader) readJSON(text string) bool {
	for isFirst := true; text != "" && r.failure == ""; isFirst = false {
		n, rest := r.cutContainer(text)
		text = skipBlanks(rest)
		isFollowed := text != "" && text[0] != '{' && text[0] != '['
		if isFirst && isFollowed && n.kind == list {
			return false
		}
		r.samples++
		c := r.withKeys(n, context{Sample: r.samples}, &item{})
		r.source = c.source
		if r.walk("", n, 0, c); isFollowed {
			r.failure = brokenText
		}
	}
	return true
}

func (r *Reader) add(x Reading) {
	if r.steps++; len(r.readings) < r.most {
		r.readings = append(r.readings, x)
	} else {
		r.failure = tooManyText
	}
}

// walk adds the readings in a value.
func (r *Reader) walk(name string, n node, depth int, c context) {
	switch {
	case r.wanted != nil && (depth == len(r.wanted.steps)) == n.isContainer():
	case r.wanted == nil && len(name) > MaxNameBytes, depth >= maxDepth && n.isContainer():
		r.isCut = true
	case n.kind == object:
		r.walkObject(name, n, depth, c, nil)
	case n.kind == list:
		r.walkList(name, n, depth, c)
	default:
		r.add(Reading{Name: name, value: n, context: c})
	}
}

// markEarlier sets IsEarlier. That costs something only if the times in a message go back.
func (r *Reader) markEarlier() {
	latest, goesBack := math.Inf(-1), false
	for i := range r.readings {
		if x := &r.readings[i]; !x.Kind.IsMarker() {
			goesBack, latest = goesBack || x.at < latest, x.at
		}
	}
	if !goesBack {
		return
	}
	type series struct{ device, name string }
	times := map[series]float64{}
	for i := range r.readings {
		x := &r.readings[i]
		if at, isKnown := times[series{x.Device(), x.Name}]; isKnown && x.at < at {
			x.IsEarlier = true
		} else {
			times[series{x.Device(), x.Name}] = x.at
		}
	}
}
