package recordtest

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file is also compiled with the code of each release. So it knows a state machine only by the methods that all
// releases have, and finds the rest by reflection.

// Machine is a state machine with results of type R and effects of type E.
type Machine[R, E any] interface {
	Apply(index uint64, e *shoalpb.Entry, eff *E) ([]R, error)
	Digest() [32]byte
}

// Observation is what a state machine has computed for one entry, as text.
type Observation struct{ State, Answers, Effects string }

// Fields selects what a release has of answers and effects. Fields of Go have paths such as "Ready.Client", those of
// protobuf such as "Answer#2".
type Fields map[string]bool

// reports are methods of a shard that take the time, and show what its digest does not.
var reports = []string{"Connectors", "RecentLosses"}

// FieldsOf returns the fields of the answers, effects and reports of m, without those that are named.
func FieldsOf[R, E any](m Machine[R, E], except []string) Fields {
	fields := Fields{}
	var addMessage func(protoreflect.MessageDescriptor)
	addMessage = func(m protoreflect.MessageDescriptor) {
		for i := 0; m != nil && i < m.Fields().Len(); i++ {
			if f := m.Fields().Get(i); !fields[pathOf(f)] {
				fields[pathOf(f)] = true
				addMessage(f.Message())
			}
		}
	}
	var add func(prefix string, t reflect.Type)
	add = func(prefix string, t reflect.Type) {
		if t.Kind() == reflect.Slice {
			t = t.Elem()
		}
		if m, ok := reflect.Zero(t).Interface().(proto.Message); ok {
			addMessage(m.ProtoReflect().Descriptor())
		}
		for i := 0; t.Kind() == reflect.Struct && i < t.NumField(); i++ {
			if f := t.Field(i); f.IsExported() && !slices.Contains(except, prefix+f.Name) {
				fields[prefix+f.Name] = true
				add(prefix+f.Name+".", f.Type)
			}
		}
	}
	add("", reflect.TypeFor[R]())
	add("", reflect.TypeFor[E]())
	for _, name := range reports {
		if method := reflect.ValueOf(m).MethodByName(name); method.IsValid() && !slices.Contains(except, name) {
			fields[name] = true
			add(name+".", method.Type().Out(0))
		}
	}
	return fields
}

func pathOf(f protoreflect.FieldDescriptor) string {
	return string(f.Parent().Name()) + "#" + strconv.Itoa(int(f.Number()))
}

// Observe applies the entries of a log to an empty machine, and visits what each has computed.
func Observe[R, E any](m Machine[R, E], entries []Entry, fields Fields, yield func(int, Observation) bool) {
	for i, x := range entries {
		e, eff := &shoalpb.Entry{}, new(E)
		if tell := reflect.ValueOf(eff).Elem().FieldByName("TellStored"); tell.IsValid() {
			tell.SetBool(true)
		}
		err := e.UnmarshalVT(x.Data)
		var results []R
		if err == nil {
			results, err = m.Apply(x.Index, e, eff)
		}
		o := Observation{State: fmt.Sprintf("%x", m.Digest()), Effects: describe(reflect.ValueOf(*eff), "", fields)}
		for _, r := range results {
			o.Answers += describe(reflect.ValueOf(r), "", fields)
		}
		if err != nil {
			o.Answers = "refused: " + err.Error()
		}
		if i == len(entries)-1 {
			o.State += describeEnd(reflect.ValueOf(m), fields)
		}
		if !yield(i, o) {
			return
		}
	}
}

// describe prints the selected fields of v that are not zero.
func describe(v reflect.Value, path string, fields Fields) string {
	if m, ok := v.Interface().(proto.Message); ok {
		return describeMessage(m.ProtoReflect(), fields)
	}
	var parts []string
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			name, x := v.Type().Field(i).Name, v.Field(i)
			if fields[path+name] && !x.IsZero() && (x.Kind() != reflect.Slice || x.Len() > 0) {
				parts = append(parts, name+":"+describe(x, path+name+".", fields))
			}
		}
	case reflect.Slice:
		for i := range v.Len() {
			parts = append(parts, describe(v.Index(i), path, fields))
		}
	default:
		return fmt.Sprint(v)
	}
	slices.Sort(parts) // sessions get a message in no order
	return "{" + strings.Join(parts, " ") + "}"
}

// describeMessage is describe for protobuf. It prints numbers, because fields may be renamed.
func describeMessage(m protoreflect.Message, fields Fields) string {
	var parts []string
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if !fields[pathOf(f)] {
			return true
		}
		values, text := []protoreflect.Value{v}, strconv.Itoa(int(f.Number()))
		if f.IsList() {
			values = nil
			for i := range v.List().Len() {
				values = append(values, v.List().Get(i))
			}
		}
		for _, v := range values {
			if f.Message() != nil {
				text += ":" + describeMessage(v.Message(), fields)
			} else {
				text += ":" + v.String()
			}
		}
		parts = append(parts, text)
		return true
	})
	slices.Sort(parts)
	return "{" + strings.Join(parts, " ") + "}"
}

// describeEnd returns the reports of a shard, and how many rows a checkpoint writes to each bucket: its digest does not show
// how a queue is divided. It returns "" for the directory.
func describeEnd(m reflect.Value, fields Fields) (text string) {
	clock := m.MethodByName("Clock")
	if !clock.IsValid() {
		return ""
	}
	for _, name := range reports {
		if fields[name] {
			text += " " + describe(m.MethodByName(name).Call(clock.Call(nil))[0], name+".", fields)
		}
	}
	rows := rowCounts{}
	checkpoint := m.MethodByName("Freeze").Call(nil)[0]
	err := checkpoint.MethodByName("Write").Call([]reflect.Value{reflect.ValueOf(rows), reflect.ValueOf(func(f func()) { f() })})[0]
	return fmt.Sprint(text, " ", err, " ", rows)
}

// rowCounts is a state file that only counts.
type rowCounts map[string]int

func (r rowCounts) Put(bucket string, _, _ []byte) error {
	r[bucket]++
	return nil
}

func (rowCounts) Delete(string, []byte) error             { return nil }
func (rowCounts) PutBlock(_, _, _ uint64, _ []byte) error { return nil }
func (rowCounts) PutPart(_, _, _ uint64, _ []byte) error  { return nil }
func (rowCounts) SealPart(_, _, _ uint64) error           { return nil }
func (rowCounts) DropBlocks(_, _, _ uint64) error         { return nil }
