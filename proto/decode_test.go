//test:package serial
//test:package slow

package shoalpb

import (
	"bytes"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"
)

// drawMessage returns a message with or without each of its parts.
func drawMessage(t *rapid.T) *Message {
	size := rapid.SampledFrom([]int{0, 1, 100, sharedBytes}).Draw(t, "size")
	m := &Message{
		Topic: rapid.SampledFrom([]string{"", "t", "a/b"}).Draw(t, "topic"), Payload: bytes.Repeat([]byte("x"), size),
		Qos: uint32(rapid.IntRange(0, 2).Draw(t, "qos")), Retain: rapid.Bool().Draw(t, "retain"),
	}
	if rapid.Bool().Draw(t, "more") {
		m.Properties, m.Publisher, m.Payer, m.ExpiryMs = []byte{1, 1}, "p", 7, proto.Uint64(5)
	}
	return m
}

func drawCommand(t *rapid.T) *Command {
	switch rapid.IntRange(0, 6).Draw(t, "command") {
	case 0:
		return &Command{Ack: &Ack{Client: "c", Seqs: []uint64{1, 2}}}
	case 1:
		return &Command{Append: &Append{Message: drawMessage(t), Picks: []*Pick{{Share: "$share/g/t"}}}}
	case 2:
		return &Command{Append: &Append{}}
	case 3:
		return &Command{}
	case 4:
		return &Command{Route: &RouteChange{Filter: rapid.SampledFrom([]string{"", "a/#"}).Draw(t, "filter"), Present: true, Qos: 1}}
	}
	return &Command{Append: &Append{Message: drawMessage(t)}}
}

func drawEntry(t *rapid.T) *Entry {
	e := &Entry{Format: 1, ClockMs: rapid.Uint64Range(0, 300).Draw(t, "clock")}
	for range rapid.IntRange(0, 3).Draw(t, "proposals") {
		if rapid.IntRange(0, 3).Draw(t, "proposal") == 0 {
			e.Proposals = append(e.Proposals, &Proposal{Tick: &Tick{}})
			continue
		}
		b := &Batch{Node: "n", Boot: 1, Target: 2, First: 3}
		for range rapid.IntRange(0, 4).Draw(t, "commands") {
			b.Commands = append(b.Commands, drawCommand(t))
		}
		e.Proposals = append(e.Proposals, &Proposal{Batch: b})
	}
	return e
}

// TestDecoder: a Decoder reads what the generated code reads, and refuses what it refuses, however
// often it was used before. The messages of entries stay when it is reset, and share no memory with
// the input.
func TestDecoder(t *testing.T) {
	type kept struct{ got, want *Message }
	var d Decoder
	rapid.Check(t, func(t *rapid.T) {
		var messages []kept
		for range 3 {
			for range rapid.IntRange(1, 3).Draw(t, "entries") {
				testDecoder(t, &d, func(got, want *Message) { messages = append(messages, kept{got, want}) })
			}
			d.Reset()
			for _, x := range messages {
				if !proto.Equal(x.got, x.want) {
					t.Fatalf("%v became %v", x.want, x.got)
				}
			}
		}
	})
}

func testDecoder(t *rapid.T, d *Decoder, keep func(got, want *Message)) {
	data, err := drawEntry(t).MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	switch rapid.IntRange(0, 3).Draw(t, "fault") {
	case 0:
		data = data[:rapid.IntRange(0, len(data)).Draw(t, "length")]
	case 1:
		if len(data) > 0 {
			data[rapid.IntRange(0, len(data)-1).Draw(t, "at")] = rapid.Byte().Draw(t, "byte")
		}
	}
	want := &Entry{}
	wantErr := want.UnmarshalVT(data)
	input := bytes.Clone(data)
	got, err := d.Entry(input)
	if (err == nil) != (wantErr == nil) {
		t.Fatalf("%x: %v, want %v", data, err, wantErr)
	}
	if err != nil {
		return
	}
	clear(input)
	if !proto.Equal(got, want) {
		t.Fatalf("%x became %v, want %v", data, got, want)
	}
	for i, p := range want.Proposals {
		if p.Batch == nil {
			continue
		}
		for j, c := range p.Batch.Commands {
			if m := c.GetAppend().GetMessage(); m != nil {
				keep(got.Proposals[i].Batch.Commands[j].Append.Message, m)
			}
		}
		batch, err := p.Batch.MarshalVT()
		if err != nil {
			t.Fatal(err)
		}
		if b, err := d.Batch(batch); err != nil || !proto.Equal(b, p.Batch) {
			t.Fatalf("%x became %v, %v, want %v", batch, b, err, p.Batch)
		}
	}
}

// TestAppendPublish: AppendPublish writes what the generated code writes.
func TestAppendPublish(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := drawMessage(t)
		want, err := (&Command{Append: &Append{Message: m}}).MarshalVT()
		if err != nil {
			t.Fatal(err)
		}
		if got := AppendPublish([]byte("before"), m); string(got) != "before"+string(want) || SizePublish(m) != len(want) {
			t.Fatalf("%v became %x of %d bytes, want %x", m, got, SizePublish(m), want)
		}
	})
}

// TestPartsOfMessages: appending to one part of a decoded message does not change the others.
func TestPartsOfMessages(t *testing.T) {
	m := &Message{Topic: "topic", Payload: []byte("payload"), Properties: []byte{1, 1}, Publisher: "publisher"}
	data, err := (&Entry{Proposals: []*Proposal{{Batch: &Batch{Commands: []*Command{{Append: &Append{Message: m}}}}}}}).MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	e, err := new(Decoder).Entry(data)
	if err != nil {
		t.Fatal(err)
	}
	got := e.Proposals[0].Batch.Commands[0].Append.Message
	_, _ = append(got.Payload, strings.Repeat("-", 9)...), append(got.Properties, strings.Repeat("-", 9)...)
	if !proto.Equal(got, m) {
		t.Errorf("it became %v", got)
	}
}

func BenchmarkDecoder(b *testing.B) {
	batch := &Batch{Node: "n1", Boot: 1, Target: 2, First: 3}
	for range 100 {
		batch.Commands = append(batch.Commands, &Command{Append: &Append{Message: &Message{
			Topic: "plant/7/temperature", Payload: bytes.Repeat([]byte("x"), 64), Qos: 1, Publisher: "device-17",
		}}})
	}
	data, err := (&Entry{Format: 1, ClockMs: 1, Proposals: []*Proposal{{Batch: batch}}}).MarshalVT()
	if err != nil {
		b.Fatal(err)
	}
	b.Run("generated", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			if err := new(Entry).UnmarshalVT(data); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("own", func(b *testing.B) {
		b.ReportAllocs()
		var d Decoder
		for b.Loop() {
			if _, err := d.Entry(data); err != nil {
				b.Fatal(err)
			}
			d.Reset()
		}
	})
}

// TestAppendRoute: AppendRoute writes what the generated code writes.
func TestAppendRoute(t *testing.T) {
	c := &RouteChange{Filter: "a/#", Present: true, Qos: 2}
	want, err := (&Batch{Commands: []*Command{{Route: c}}}).MarshalVT()
	if got := AppendRoute([]byte("before"), c); err != nil || string(got) != "before"+string(want) {
		t.Errorf("%x, want %x, %v", got, want, err)
	}
}
