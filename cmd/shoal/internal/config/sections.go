package config

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// section is a part of the file that cannot be given as a flag: a mapping or a list, decoded
// into a field of Config. The yaml tags of the field's types define the allowed keys.
type section struct {
	name    string
	applier *applier          // applies a new value on SIGHUP; nil if that needs a restart
	field   func(*Config) any // a pointer
}

// sections is the table of all sections.
var sections = []section{
	{"listeners", nil, func(c *Config) any { return &c.Listeners }},
	{"authentication", nil, func(c *Config) any { return &c.Authentication }},
	{"http-jwt", nil, func(c *Config) any { return &c.HTTPJWT }},
	{"limits", applyLimits, func(c *Config) any { return &c.Limits }},
	{"connectors", applyConnectors, func(c *Config) any { return &c.Connectors }},
	{"histories", applyHistories, func(c *Config) any { return &c.Histories }},
}

// format returns the section as YAML. The result is the same for a missing and an empty list.
func (s *section) format(c *Config) string {
	out, err := yaml.Marshal(s.field(c))
	if err != nil { // only for types that cannot be printed; TestWhatIsPrintedIsReadBack finds them
		panic(err)
	}
	return string(out)
}

func sectionByName(name string) *section {
	for i := range sections {
		if sections[i].name == name {
			return &sections[i]
		}
	}
	return nil
}

// Decode decodes a part of another file as a section is decoded. Its errors begin with the file, the line and name.
func Decode(file, name string, part *yaml.Node, into any) error {
	return position{file, part, name}.decode(into)
}

// decode decodes a section into a pointer. It accepts only keys that the types define. Every
// error names the line.
func (p position) decode(into any) error {
	if p.node == nil {
		return nil
	}
	plain, err := p.read(reflect.TypeOf(into))
	if err != nil {
		return err
	}
	if err := plain.Decode(into); err != nil {
		return p.errorf("%w", err)
	}
	return nil
}

// read returns a copy of the part in which each value has the form that the decoder of YAML takes
// for the type. It reports keys that the type does not have, and values that do not fit it.
func (p position) read(t reflect.Type) (*yaml.Node, error) {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	node := p.node
	switch {
	case node.Tag == "!!null":
		return node, nil // like a missing key
	case reflect.PointerTo(t).Implements(unmarshaler):
		if err := reflect.New(t).Interface().(yaml.Unmarshaler).UnmarshalYAML(node); err != nil {
			return nil, p.errorf("%s: %w", value.Quoted(node.Value), err)
		}
		return node, nil
	case t.Kind() == reflect.Slice:
		return p.readList(t.Elem())
	case t.Kind() == reflect.Map || t.Kind() == reflect.Struct:
		return p.readMapping(t)
	case node.Kind != yaml.ScalarNode:
		return nil, p.errorf("want %s", describeScalarType(t))
	}
	plain, err := readScalar(node, t)
	if err != nil || plain.Decode(reflect.New(t).Interface()) != nil {
		return nil, p.errorf("%s: %w", value.Quoted(node.Value), value.Want(err, "%s", describeScalarType(t)))
	}
	return plain, nil
}

// readScalar reads numbers and booleans in the same way as flags do. The decoder would take 020 for
// octal, and "20" for text.
func readScalar(node *yaml.Node, t reflect.Type) (*yaml.Node, error) {
	plain := &yaml.Node{Kind: yaml.ScalarNode}
	switch zero := reflect.Zero(t); {
	case zero.CanInt() || zero.CanUint():
		n, err := value.Int(node.Value)
		plain.Value = strconv.FormatInt(n, 10)
		return plain, err
	case zero.CanFloat():
		f, err := value.Float(node.Value)
		plain.Value = strconv.FormatFloat(f, 'e', -1, 64)
		return plain, err
	case t.Kind() == reflect.Bool:
		if b, err := value.Bool(node.Value); err == nil {
			plain.Value = strconv.FormatBool(b)
			return plain, nil
		}
	}
	return node, nil
}

func (p position) readList(item reflect.Type) (*yaml.Node, error) {
	p.node = asList(p.node)
	plain := &yaml.Node{Kind: yaml.SequenceNode}
	var errs []error
	for i, n := range p.node.Content {
		at := p.item(i, itemName(n, i))
		if at.node.Tag == "!!null" { // the decoder would leave it out, and an empty list may mean everybody
			errs = append(errs, at.errorf("is empty; leave the line out"))
			continue
		}
		if n.Kind == yaml.ScalarNode { // errors show the value itself
			at.name = p.name
		}
		read, err := at.read(item)
		plain.Content, errs = append(plain.Content, read), append(errs, err)
	}
	return plain, errors.Join(errs...)
}

// asList returns the list that a single value stands for. Commas separate items, as in flags.
func asList(n *yaml.Node) *yaml.Node {
	list := &yaml.Node{Kind: yaml.SequenceNode, Line: n.Line}
	switch n.Kind {
	case yaml.SequenceNode:
		return n
	case yaml.ScalarNode:
		for text := range strings.SplitSeq(n.Value, ",") {
			item := &yaml.Node{Kind: yaml.ScalarNode, Line: n.Line, Tag: "!!str", Value: strings.TrimSpace(text)}
			if item.Value == "" {
				item.Tag = "!!null"
			}
			list.Content = append(list.Content, item)
		}
	default:
		list.Content = []*yaml.Node{n}
	}
	return list
}

// itemName returns the name of a list item for errors: its own name if it has one, else its
// number.
func itemName(n *yaml.Node, i int) string {
	if name := mappingValue(n, "name"); name != nil && name.Value != "" {
		return name.Value
	}
	return fmt.Sprintf("part %d", i+1)
}

func (p position) readMapping(t reflect.Type) (*yaml.Node, error) {
	if p.node.Kind != yaml.MappingNode {
		return nil, p.errorf("want lines of the form \"key: value\"")
	}
	var fields map[string]reflect.Type
	var names []string
	if t.Kind() == reflect.Struct {
		fields, names = fieldsByKey(t)
	}
	var errs []error
	seen := map[string]bool{}
	plain := &yaml.Node{Kind: yaml.MappingNode}
	section, _, _ := strings.Cut(p.name, ":")
	for i := 0; i < len(p.node.Content); i += 2 {
		key := p.node.Content[i]
		at := position{p.file, p.node.Content[i+1], p.name + ": " + key.Value}
		of, known := fields[key.Value]
		if t.Kind() == reflect.Map {
			of, known = t.Elem(), true
		}
		switch {
		case !known:
			errs = append(errs, unknownSectionKeyError(cmp.Or(strings.TrimSuffix(p.lineOf(key), ": "), p.name), section, key.Value, names))
		case key.Tag == "!!null": // the decoder would leave it out
			errs = append(errs, fmt.Errorf("%s%s: YAML reads this name as null; write it in quotes", p.lineOf(key), at.name))
		case seen[key.Value]:
			errs = append(errs, fmt.Errorf("%s%s: given twice", p.lineOf(key), at.name))
		case of == reflect.TypeFor[*ClusterUsers]() && at.node.Kind != yaml.MappingNode:
			errs = append(errs, at.errorf("write cluster: {}"))
		case accessControlTypes[t] && isEmpty(at.node, of):
			errs = append(errs, at.errorf("is empty; leave the line out if it is not wanted"))
		default:
			read, err := at.read(of)
			plain.Content, errs = append(plain.Content, key, read), append(errs, err)
		}
		seen[key.Value] = true
	}
	return plain, errors.Join(errs...)
}

// accessControlTypes are the types whose keys decide who may connect. An empty value of such a key
// is an error: somebody may have forgotten it, or a template's variable was empty, and ignoring the
// key would admit more clients. An empty cluster.certificate admits fewer, and releases have accepted it.
var accessControlTypes = func() map[reflect.Type]bool {
	types := map[reflect.Type]bool{reflect.TypeFor[Listener](): true, reflect.TypeFor[ListenerTLS](): true}
	addStructs(types, reflect.TypeFor[Authentication]())
	addStructs(types, reflect.TypeFor[HTTPJWT]())
	delete(types, reflect.TypeFor[ClusterUsers]())
	return types
}()

// addStructs adds t, if it is a struct, and all structs below it.
func addStructs(types map[reflect.Type]bool, t reflect.Type) {
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Map:
		addStructs(types, t.Elem())
	case reflect.Struct:
		types[t] = true
		for i := range t.NumField() {
			addStructs(types, t.Field(i).Type)
		}
	}
}

// isEmpty reports whether a key of accessControlTypes has no value. The limits of a listener are
// exempt, because they do not decide who may connect.
func isEmpty(n *yaml.Node, of reflect.Type) bool {
	if of == reflect.TypeFor[ListenerLimits]() {
		return false
	}
	return n.Kind == yaml.ScalarNode && (n.Value == "" || n.Tag == "!!null") || n.Kind == yaml.SequenceNode && len(n.Content) == 0 && of.Kind() == reflect.Slice
}

// describeScalarType describes the values of a type without keys.
func describeScalarType(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Bool:
		return "true or false"
	case reflect.Int:
		return "a whole number"
	case reflect.Uint16:
		return "a whole number from 0 to 65535"
	case reflect.Float64:
		return "a number"
	}
	return "a plain value"
}

var unmarshaler = reflect.TypeFor[yaml.Unmarshaler]()

func fieldsByKey(t reflect.Type) (fields map[string]reflect.Type, names []string) {
	fields = map[string]reflect.Type{}
	for i := range t.NumField() {
		f := t.Field(i)
		name, options, _ := strings.Cut(f.Tag.Get("yaml"), ",")
		if strings.Contains(options, "inline") {
			inner, more := fieldsByKey(f.Type)
			for k, v := range inner {
				fields[k] = v
			}
			names = append(names, more...)
			continue
		}
		if name != "" && name != "-" {
			fields[name] = f.Type
			names = append(names, name)
		}
	}
	return fields, names
}

// Duration is a time.Duration in the form that sections use: "30s", "5m".
type Duration time.Duration

// UnmarshalYAML implements yaml.Unmarshaler.
func (d *Duration) UnmarshalYAML(n *yaml.Node) error {
	v, err := value.Duration(n.Value)
	if err != nil || v < 0 {
		return value.Want(err, "a duration such as 30s or 5m")
	}
	*d = Duration(v)
	return nil
}

// MarshalYAML implements yaml.Marshaler.
func (d Duration) MarshalYAML() (any, error) { return time.Duration(d).String(), nil }

// Size is a number of bytes in the form that sections use: "64KiB", "1MiB".
type Size int64

// UnmarshalYAML implements yaml.Unmarshaler.
func (s *Size) UnmarshalYAML(n *yaml.Node) error {
	v, err := parseSize(n.Value)
	*s = Size(v)
	return err
}

// MarshalYAML implements yaml.Marshaler.
func (s Size) MarshalYAML() (any, error) { return value.SizeText(int64(s)), nil }
