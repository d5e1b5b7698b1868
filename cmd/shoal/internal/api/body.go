package api

import (
	"bytes"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"reflect"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// This file decodes the bodies of requests. Their size does not bound the memory that they take: each
// entry of a list costs a whole struct, even if it is {} or 0.

const (
	// These allow an import of 4 MiB that has only short rules.
	maxListEntries = 50_000
	maxBodyEntries = 500_000
	maxBodyRecords = 120_000 // objects
	maxBodyDepth   = 32

	// A body is in memory several times while it is handled, so it may have only this part of the node's.
	bodyMemoryDivisor = 8
	// recordMemory is the share of the memory limit for each record in a part of a backup.
	recordMemory = 1 << 10
	// definitionMemory is that for each record of definitions, which is compared and shown as a change.
	definitionMemory     = 4 << 10
	entriesPerDefinition = 16
	// assumedMemory stands for an unknown memory limit.
	assumedMemory = 4 << 30
)

func tooLarge(format string, args ...any) error {
	return &Refusal{http.StatusRequestEntityTooLarge, fmt.Sprintf(format, args...)}
}

func (r *request) memoryLimit() int64 {
	if r.backend.MemoryLimit <= 0 {
		return assumedMemory
	}
	return r.backend.MemoryLimit
}

// entryLimits bound the entries of one list, those of a whole body, and its objects.
type entryLimits struct {
	list, entries, records int
	remedy                 string
}

var usualEntries = entryLimits{maxListEntries, maxBodyEntries, maxBodyRecords, "; send fewer at a time"}

const moreWithMemory = "; a node with a higher memory-limit takes more"

// decodeBody reads one JSON object of at most maxBytes.
func (r *request) decodeBody(into any, maxBytes int64) error {
	return r.decodeBodyWithin(into, maxBytes, usualEntries)
}

func (r *request) decodeBodyWithin(into any, maxBytes int64, limits entryLimits) error {
	remedy := ""
	if fitting := max(r.memoryLimit()/bodyMemoryDivisor, types.MaxImportBytes); fitting < maxBytes {
		maxBytes, remedy = fitting, moreWithMemory
	}
	// It is read before it is decoded, so that only the transfer counts against the time limit for reading.
	data, err := io.ReadAll(&entryCounter{from: http.MaxBytesReader(nil, r.Body, maxBytes), limits: limits})
	if err == nil {
		err = decodeJSON(data, into)
	}
	switch {
	case errors.As(err, new(*Refusal)):
		return err
	case errors.As(err, new(*http.MaxBytesError)):
		return tooLarge("body: more than %d bytes%s", maxBytes, remedy)
	case err != nil:
		return &Refusal{http.StatusBadRequest, fmt.Sprintf("body: %.500s", describeJSONError(err))}
	}
	return nil
}

func decodeJSON(data []byte, into any) error {
	switch {
	case len(bytes.TrimSpace(data)) == 0:
		return errors.New("is empty; want a JSON object")
	case !utf8.Valid(data): // the decoder would replace such bytes, and so change topics and names
		return errors.New("is not UTF-8, as JSON has to be")
	}
	return jsonv2.Unmarshal(data, into, json.DefaultOptionsV1(), jsonv2.RejectUnknownMembers(true))
}

// describeJSONError names the field and what it takes, where the decoder would name Go types.
func describeJSONError(err error) string {
	if syntax, is := errors.AsType[*json.SyntaxError](err); is {
		return fmt.Sprintf("byte %d: %v", syntax.Offset, err)
	}
	wrong, is := errors.AsType[*json.UnmarshalTypeError](err)
	if !is {
		return err.Error()
	}
	text := fmt.Sprintf("want %s, not a JSON %s", describeJSONType(wrong.Type), wrong.Value)
	if wrong.Err != nil {
		text = wrong.Err.Error()
	}
	if wrong.Field == "" {
		return text
	}
	return wrong.Field + ": " + text
}

func describeJSONType(t reflect.Type) string {
	switch v := reflect.Zero(t); {
	case v.CanUint():
		return fmt.Sprint("a whole number from 0 to ", uint64(math.MaxUint64)>>(64-t.Bits()))
	case v.CanInt():
		return "a whole number"
	case v.CanFloat():
		return "a number"
	case t.Kind() == reflect.Bool:
		return "true or false"
	case t.Kind() == reflect.String, t == reflect.TypeFor[[]byte]():
		return "a string"
	case t.Kind() == reflect.Slice:
		return "an array"
	}
	return "an object"
}

// entryCounter passes JSON on, and fails once it has too many entries. The decoder checks the syntax.
type entryCounter struct {
	from   io.Reader
	limits entryLimits
	// open has the commas so far of each list and object that has not ended.
	open              []int
	entries, records  int
	inText, isEscaped bool
}

func (c *entryCounter) Read(b []byte) (int, error) {
	n, err := c.from.Read(b)
	for _, char := range b[:n] {
		switch {
		case c.isEscaped:
			c.isEscaped = false
		case char == '"':
			c.inText = !c.inText
		case c.inText:
			c.isEscaped = char == '\\'
		default:
			if err := c.count(char); err != nil {
				return 0, err
			}
		}
	}
	return n, err
}

func (c *entryCounter) count(char byte) error {
	last := len(c.open) - 1
	switch {
	case char == '{' || char == '[':
		if c.open = append(c.open, 0); len(c.open) > maxBodyDepth {
			return &Refusal{http.StatusBadRequest, "body: is nested too deeply"}
		}
		if char == '{' {
			c.records++
		}
	case char == 'n': // of null, which may stand for an object
		c.records++
	case last < 0:
	case char == '}' || char == ']':
		c.open = c.open[:last]
	case char == ',':
		c.entries++
		if c.open[last]++; c.open[last] >= c.limits.list {
			return tooLarge("body: a list or object has more than %d entries%s", c.limits.list, c.limits.remedy)
		}
	}
	if c.records > c.limits.records || c.entries > c.limits.entries {
		return tooLarge("body: more than %d objects or %d values%s", c.limits.records, c.limits.entries, c.limits.remedy)
	}
	return nil
}

// encodedPart is a part of a backup.
type encodedPart interface {
	protoreflect.ProtoMessage
	UnmarshalVT([]byte) error
}

// decodePart decodes a field of a Restore.
func (r *request) decodePart(field string, data []byte, into encodedPart) error {
	if limit := r.memoryLimit() / recordMemory; countRecords(data, into.ProtoReflect().Descriptor()) > limit {
		return tooLarge("%s: more than %d records; a node with a higher memory-limit takes more", field, limit)
	}
	if err := into.UnmarshalVT(data); err != nil {
		return &Refusal{http.StatusBadRequest, field + ": " + err.Error()}
	}
	return nil
}

// countRecords returns how many messages and entries of lists an encoded message may have. Its type must not contain itself.
func countRecords(data []byte, of protoreflect.MessageDescriptor) (count int64) {
	for len(data) > 0 {
		number, kind, size := protowire.ConsumeField(data)
		if size < 0 {
			return count + int64(len(data)/2)
		}
		switch f := of.Fields().ByNumber(number); {
		case f == nil || kind != protowire.BytesType:
		case f.Message() != nil:
			_, _, tagSize := protowire.ConsumeTag(data)
			inner, _ := protowire.ConsumeBytes(data[tagSize:])
			count += 1 + countRecords(inner, f.Message())
		case f.IsList():
			count++
		}
		data = data[size:]
	}
	return count
}
