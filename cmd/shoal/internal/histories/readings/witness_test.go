package readings

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestWitnessRules has a row for each rule of a witness. A message is written as VALUE=NUMBER, where VALUE is that of the
// member; several in one message are joined by a plus. Each row must hold in whatever order the messages are read.
func TestWitnessRules(t *testing.T) {
	numbered := func(n int, form string) string {
		return strings.Join(repeated(n, func(i int) string { return fmt.Sprintf(form, i) }), " ")
	}
	const several, none, unwatched = "several", "none", "no witness"
	for _, c := range []struct {
		rule, member, messages, want string
		// beside is a further member of each message, and first the offset at which the history begins.
		beside string
		first  uint64
	}{
		{rule: "one value needs no witness", member: "sensor", messages: "a=95 a=60", want: unwatched},
		{rule: "a name that returns", member: "sensor", messages: "a=61 b=62 a=60", want: several},
		{rule: "a third name", member: "sensor", messages: "a=61 b=62 c=60", want: several},
		{rule: "two names in one message", member: "sensor", messages: "a=61+b=60", want: several},
		{rule: "one change is a replacement, whose last number is a rival", member: "sensor", messages: "a=70 a=95 b=61 b=60", want: "95 to 95"},
		{rule: "that rival ends after replaceTime", member: "sensor", messages: "a=95 11m b=60", want: none},
		{rule: "a device is still known before forgetTime", member: "sensor", messages: "b=60 a=95 23h b=60", want: several},
		{rule: "and forgotten after it", member: "sensor", messages: "b=60 a=95 25h b=60", want: none},
		{rule: "or when its messages have left the history", member: "sensor", messages: "b=60 a=95 b=60", first: 2, want: none},
		{rule: "a device without a number in the field is no sender", member: "sensor", messages: "a=60 b=null a=60", want: none},

		{rule: "an id may count", member: "id", messages: "a=95 b=61 c=60", want: none},
		{rule: "an id that returns", member: "id", messages: "a=61 b=62 a=60", want: several},
		{rule: "an id that returns among maxSightings", member: "id", messages: numbered(maxSightings-1, "n%d=60") + " n0=60", want: several},
		{rule: "a counter that wraps later", member: "id", messages: "x=60 " + numbered(maxSightings+1, "n%d=60") + " n0=60", want: none},
		{rule: "ids in one message number its samples", member: "id", messages: "a=95+b=60", want: none},

		{rule: "a vague name alone names devices", member: "name", messages: "a=61 b=62 a=60", want: several},
		{rule: "beside a device it is a state, with rivals", member: "name", beside: `"mac":"m",`, messages: "a=61 b=95 c=62 a=60", want: "62 to 95"},
		{rule: "a state has up to maxRivals recent values", member: "name", beside: `"mac":"m",`, messages: numbered(maxRivals, "n%d=60"), want: "60 to 60"},
		{rule: "more are devices", member: "name", beside: `"mac":"m",`, messages: numbered(maxRivals+1, "n%d=60"), want: several},
		{rule: "unless the others are old", member: "name", beside: `"mac":"m",`, messages: "x=95 11m " + numbered(maxRivals, "n%d=60"), want: "60 to 60"},
	} {
		var records []record
		wallUs := uint64(18e14)
		for text := range strings.FieldsSeq(c.messages) {
			if pause, err := time.ParseDuration(text); err == nil {
				wallUs += uint64(pause.Microseconds())
				continue
			}
			payload := ""
			for sample := range strings.SplitSeq(text, "+") {
				value, number, _ := strings.Cut(sample, "=")
				payload += fmt.Sprintf(`{%s%q:%q,"temp":%s}`, c.beside, c.member, value, number)
			}
			wallUs += 1e6
			records = append(records, record{topic: "t", offset: uint64(len(records)), wallUs: wallUs, payload: []byte(payload)})
		}
		backwards := slices.Clone(records)
		slices.Reverse(backwards)
		firstThenBackwards := slices.Concat(records[:1], backwards[:len(records)-1])
		for order, all := range [][]record{records, backwards, firstThenBackwards} {
			x := newIndex(&memory{limit: 1 << 30})
			for _, r := range all {
				x.offer(r)
			}
			e, got := x.byTopic["t"], unwatched
			for _, w := range e.witnesses() {
				f := factOf(&e.values[e.find("temp", 0)], 0)
				switch areSeveral, rivals := w.judge(&f, e, c.first); {
				case areSeveral:
					got = several
				case rivals == noExtent:
					got = none
				default:
					got = fmt.Sprint(rivals.low, " to ", rivals.high)
				}
			}
			if got != c.want {
				t.Errorf("%s, in order %d: %s, want %s", c.rule, order, got, c.want)
			}
		}
	}
}
