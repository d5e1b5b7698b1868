// Package mapping reads parts of a message by name: a level of its topic, a path in its JSON payload,
// or a property. Targets use such fields for columns, keys and tags. A [Mapping] makes rows of a message:
// one, or one for each item of a list or metric of Sparkplug B. Package field reads the values that it finds.
package mapping

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/field"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

type source uint8

const (
	fromID source = iota
	fromReceived
	fromTopic
	fromLevel
	fromClient
	fromQoS
	fromRetain
	fromPayload
	fromJSON
	fromProperty
	fromProperties
	fromContentType
	fromResponseTopic
	fromCorrelationData
	fromUser
	fromItem
	fromItemKey
	fromConstant
	fromTemplate
)

// plainNames are the fields that have no argument.
var plainNames = map[string]source{
	"id": fromID, "received": fromReceived, "topic": fromTopic, "client": fromClient, "qos": fromQoS,
	"retain": fromRetain, "payload": fromPayload, "json": fromJSON, "properties": fromProperties,
	"content-type": fromContentType, "response-topic": fromResponseTopic, "correlation-data": fromCorrelationData,
	"user": fromUser, "item": fromItem, "item-key": fromItemKey,
}

// Field names a part of a message.
type Field struct {
	name   string
	source source
	level  int    // counts from 1, or backwards from -1
	path   string // a property's name, a constant, or an escaped path for gjson

	template   *Template
	conversion conversion
	// isOptional: it is no problem if no message has the field. presence is then nil.
	isOptional bool
	presence   *presence
}

// Parse reads the name of a field, such as topic.2 or json.motor.rpm.
func Parse(name string) (Field, error) {
	f := Field{name: strings.TrimSpace(name)}
	name, f.isOptional = strings.CutPrefix(f.name, "optional.")
	if prefix, rest, found := strings.Cut(name, "."); found && conversions[prefix] != unconverted {
		f.conversion, name = conversions[prefix], rest
	}
	if s, ok := plainNames[name]; ok {
		f.source = s
		return f, nil
	}
	var err error
	switch prefix, rest, hasDot := strings.Cut(name, "."); {
	case prefix == "topic":
		f.source = fromLevel
		if f.level, err = strconv.Atoi(rest); err != nil || f.level == 0 {
			err = errors.New("want topic.1 for the first level, topic.2 for the second, or topic.-1 for the last")
		}
	case prefix == "json" || prefix == "item":
		f.source = plainNames[prefix]
		f.path, err = escapePath(rest)
	case prefix == "property" && rest != "":
		f.source, f.path = fromProperty, rest
	case prefix == "constant" && hasDot:
		f.source, f.path = fromConstant, rest
	case prefix == "payload":
		err = fmt.Errorf("write json.%s for a part of a JSON payload", rest)
	case strings.Contains(name, "${"):
		t, err := ParseTemplate(name)
		f.source, f.template = fromTemplate, &t
		return f, err
	default:
		err = fmt.Errorf("want topic.N, json.PATH, item.PATH, property.NAME, constant.TEXT, or one of %s", strings.Join(slices.Sorted(maps.Keys(plainNames)), ", "))
	}
	if err != nil {
		return Field{}, fmt.Errorf("%s: %w", value.Quoted(f.name[:min(len(f.name), maxQuotedBytes)]), err)
	}
	return f, nil
}

// MustParse is Parse for the names in Shoal's own code.
func MustParse(name string) Field {
	f, err := Parse(name)
	if err != nil {
		panic(err)
	}
	return f
}

// escapePath turns off gjson's wildcards, queries and modifiers in a path.
func escapePath(path string) (string, error) {
	keys, err := field.SplitPath(path)
	for i, key := range keys {
		keys[i] = gjson.Escape(key)
	}
	return strings.Join(keys, "."), err
}

// maxQuotedBytes bounds what an error repeats of a field.
const maxQuotedBytes = 256

// String returns the name as the user wrote it.
func (f Field) String() string { return f.name }

// IsReceived reports whether the field is the time at which the cluster accepted the message.
func (f Field) IsReceived() bool { return f.source == fromReceived }

// HasType reports whether the field has a prefix such as string.
func (f Field) HasType() bool { return f.conversion != unconverted }

// IsPayload reports whether the field is the payload as it is.
func (f Field) IsPayload() bool { return f.source == fromPayload && f.conversion == unconverted }

// DiffersByItem reports whether the rows of one message can have different values of the field.
func (f Field) DiffersByItem() bool {
	return f.source == fromItem || f.source == fromItemKey || f.source == fromID || f.template != nil && f.template.DiffersByItem()
}
