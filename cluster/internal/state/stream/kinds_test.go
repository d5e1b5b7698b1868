package stream

import (
	"errors"
	"strings"
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

type (
	// pickKind is of a type whose two fields, target and pick, are messages.
	pickKind = Kind[shoalpb.TargetPick, int]
	// answerKind is of a type whose fields are none.
	answerKind = Kind[shoalpb.SubscribeAnswer, int]
)

func takes(*shoalpb.TargetPick) error { return nil }

// TestKinds: exactly one field, and one that has a check.
func TestKinds(t *testing.T) {
	kinds := NewKinds(pickKind{Name: "pick", Check: takes, Apply: 7})
	target, pick := &shoalpb.Target{}, &shoalpb.Pick{}
	for _, c := range []struct {
		m    *shoalpb.TargetPick
		want error
	}{
		{&shoalpb.TargetPick{}, errNoKind},
		{&shoalpb.TargetPick{Target: target}, ErrNotHere},
		{&shoalpb.TargetPick{Target: target, Pick: pick}, errTwoKinds},
		{&shoalpb.TargetPick{Pick: pick}, nil},
	} {
		if _, err := kinds.Of(c.m); !errors.Is(err, c.want) {
			t.Errorf("%v: %v, want %v", c.m, err, c.want)
		}
	}
	m := &shoalpb.TargetPick{Pick: pick}
	if k, err := kinds.Of(m); err != nil || k.Name != "pick" || k.Apply != 7 || kinds.Apply(m) != 7 {
		t.Errorf("%+v, %v", k, err)
	}
}

// TestWrongRows: a table with two rows for a field, or with a row for none, is not made.
func TestWrongRows(t *testing.T) {
	for want, make := range map[string]func(){
		"twice":            func() { NewKinds(pickKind{Name: "pick"}, pickKind{Name: "target"}, pickKind{Name: "pick"}).rows() },
		"no field":         func() { NewKinds(pickKind{Name: "pick"}, pickKind{Name: "target"}, pickKind{Name: "other"}).rows() },
		"is not a message": func() { NewKinds(answerKind{Name: "route"}, answerKind{Name: "existed"}).rows() },
	} {
		func() {
			defer func() {
				if text, _ := recover().(string); !strings.Contains(text, want) {
					t.Errorf("%q, want %q", text, want)
				}
			}()
			make()
		}()
	}
}

// BenchmarkKinds looks up the most frequent command, as a replica does to check and to apply it.
func BenchmarkKinds(b *testing.B) {
	kinds := NewKinds(Kind[shoalpb.Command, int]{Name: "append", Check: func(*shoalpb.Command) error { return nil }, Apply: 1})
	c := &shoalpb.Command{Append: &shoalpb.Append{}}
	for b.Loop() {
		if _, err := kinds.Of(c); err != nil || kinds.Apply(c) != 1 {
			b.Fatal(err)
		}
	}
}
