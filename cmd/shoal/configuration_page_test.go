package main

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

// TestConfigurationPage: docs/configuration.md lists the keys that the program has.
func TestConfigurationPage(t *testing.T) {
	checkGeneratedPage(t, "docs/configuration.md", configurationPage(t))
}

// checkGeneratedPage compares a page with what the program generates. With -update it writes the
// page first.
func checkGeneratedPage(t *testing.T, name, want string) {
	t.Helper()
	path := filepath.Join(pagesDir, name)
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	have := string(read(t, path))
	if have == want {
		return
	}
	t.Errorf("%s is not up to date: run go test ./cmd/shoal -run %s -update", name, t.Name())
	lines := strings.Split(have, "\n")
	for i, line := range strings.Split(want, "\n") {
		if i >= len(lines) || lines[i] != line {
			t.Fatalf("%s:%d: want %s", name, i+1, line)
		}
	}
}

// A group of keys begins with one of them.
var keyGroups = map[string]string{
	"node-id":             "The node",
	"mqtt-addr":           "Listeners for clients",
	"allow-anonymous":     "Users and access rules",
	"http-addr":           "HTTP",
	"gossip-addr":         "Cluster",
	"max-queued-messages": "Queues, retained messages and sessions",
	"denied-publish":      "Rules for messages and sessions",
	"queue-memory":        "Memory, disk and load",
	"drain-delay":         "Stopping, and the log",
	"tracing-endpoint":    "Traces",
}

// configurationIntro is written with ' in place of `.
var configurationIntro = strings.ReplaceAll(`# Configuration

This page lists all keys of a node; [commands.md](commands.md) lists the commands. A test generates both from the
program: 'go test ./cmd/shoal -run "ConfigurationPage|CommandsPage" -update'.

You can set a key in three ways. A flag overrides a variable, and a variable overrides the file.

| way | example |
|---|---|
| flag | '--node-id=a' |
| environment variable: 'SHOAL_' and the key in capitals, with '_' for '-' | 'SHOAL_NODE_ID=a' |
| YAML file, named by '--config' or 'SHOAL_CONFIG' | 'node-id: a' |

Only the file can have [sections](#sections). 'shoal config' prints the result, and where each value comes from.
['shoal config check'](commands.md#shoal-config-check) finds mistakes in all files before a start.

## Values

These forms apply to the flags of all commands, to variables, to the file, and to the rules of 'acl-rules'.
A command refuses two values for a flag that takes one. Only for the keys on this page does a later flag override an earlier one, with a note on standard error.

| kind | forms | refused as ambiguous |
|---|---|---|
| size | '4096'; '64KiB', '1Gi', '1.5GiB' (powers of 1024); '10MB', '1G' (powers of 1000) | '512m', '10Mb', '1,5GB' |
| time | '500ms', '90s', '1.5h', '7d', '1d12h', '2 weeks', '1y' (365 days); flags that count seconds also take these | '30', '1M' |
| point in time | an age such as '2h'; '22:00', 'yesterday', '2026-12-24 06:00', and each form that Shoal prints. Local for commands, UTC for nodes and '--expires', unless it ends in a zone | '12/24/26'; 'CST' in another zone |
| number | '20', '"20"', '020' (all are twenty), '1_000_000', '1e6'. Only file modes are octal | '1,000'; '1.000' for a whole number |
| true or false | 'true', 'yes', 'on', '1'; 'false', 'no', 'off', '0'; in any case | |
| word | in any case: 'DEBUG'. 'false' and 'no' also mean 'off' | |
| list | '[a, b]', 'a, b', or a single value | 'a, b' for topics and names in rules |

## Text files

Save files as UTF-8. UTF-16 and UTF-32 work too, if they begin with a byte order mark. Any other encoding gives an error
with the file and the line, except in comments. Lines may end with LF, CRLF or CR. Certificates, keys and CRLs
may be PEM or DER. YAML must be indented with spaces.

Anchors, aliases and the merge key '<<' work in all YAML files. Shoal ignores the keys at the top of a file that begin
with 'x-', so they can hold anchors. Aliases may stand for 250,000 values, and one more for each byte of the file.

'''yaml
x-sensors: &sensors {publish-rate: 10, max-packet-bytes: 4KiB}
limits:
  groups:
    devices: {client: *sensors}
    cameras: {client: {<<: *sensors, max-packet-bytes: 1MiB}}
'''

## Changing a value

The column *change* says when a node applies a new value:

| change | the node applies a new value |
|---|---|
| restart | when it starts again |
| SIGHUP | on SIGHUP ('systemctl reload shoal'), without a restart |
| never | only at its first start. It ignores or refuses later values |
| file | within seconds if the contents of the file change. A new file name needs a restart |

`, "'", "`")

// withoutExamples shortens what errors say about a value. The page explains sizes and times once.
var withoutExamples = strings.NewReplacer(
	"a size such as 512MiB or 2GiB", "a size",
	"a duration such as 30s or 5m", "a time",
	"host:port, such as 127.0.0.1:1883", "host:port",
)

func configurationPage(t *testing.T) string {
	t.Helper()
	var page strings.Builder
	page.WriteString(configurationIntro)
	headings := maps.Clone(keyGroups)
	flags := keyFlags()
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Name == config.FileFlag {
			return
		}
		if title := headings[f.Name]; title != "" {
			fmt.Fprintf(&page, "%s## %s\n\n| key | value | default | change | meaning |\n|---|---|---|---|---|\n", between(&page), title)
			delete(headings, f.Name)
		}
		page.WriteString(keyRow(t, f))
	})
	for key := range headings {
		t.Errorf("keyGroups: there is no key %s", key)
	}
	page.WriteString("\n## Sections\n\nThe file can also have these keys, which are lists or mappings. Changed `limits` apply to new\nconnections after SIGHUP, which also applies changed [`connectors`](connectors.md). Other changes need a restart.\nA limit of 0 counts as missing: the less specific limit or the default applies.\n")
	for _, s := range configSections(t) {
		s.write(t, &page, "")
	}
	return page.String()
}

// between returns the blank line between two tables.
func between(page *strings.Builder) string {
	if strings.HasSuffix(page.String(), "|\n") {
		return "\n"
	}
	return ""
}

// keyFlags are the flags of all keys, in the order of their table.
func keyFlags() *pflag.FlagSet {
	fs := pflag.NewFlagSet("keys", pflag.ContinueOnError)
	fs.SortFlags = false
	config.AddFlags(fs)
	return fs
}

// defaultAtEnd is how the help of a flag names the default: a value, or words.
var defaultAtEnd = regexp.MustCompile(`^(.*) \(default(:?) (.*)\)$`)

func keyRow(t *testing.T, f *pflag.Flag) string {
	t.Helper()
	usage, fallback := f.Usage, "none"
	if m := defaultAtEnd.FindStringSubmatch(f.Usage); m != nil {
		usage, fallback = m[1], m[3]
		if m[2] == "" {
			fallback = "`" + m[3] + "`"
		}
	} else if f.Value.Type() == "bool" {
		fallback = "`" + loadConfig(t).Values()[f.Name] + "`"
	}
	if details := config.Details(f); details != "" {
		usage += ". " + details
	}
	value := wanted(t, f.Name)
	change := map[config.Change]string{config.OnRestart: "restart", config.OnReload: "SIGHUP", config.Never: "never"}[config.ChangeOf(f.Name)]
	if value == "a regular file" {
		value, change = "a file", "file"
	}
	if name := config.EnvName(f.Name); name != "SHOAL_"+strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_")) {
		t.Errorf("the variable %s does not follow the rule on the page", name)
	}
	return fmt.Sprintf("| `%s` | %s | %s | %s | %s |\n", f.Name, cell(withoutExamples.Replace(value)), cell(fallback), change, cell(usage))
}

func cell(text string) string { return strings.ReplaceAll(text, "|", `\|`) }

// wanted is what the error for an impossible value of the key says that it wants.
func wanted(t *testing.T, key string) string {
	t.Helper()
	for _, impossible := range []string{".", strings.Repeat(" ", 300), "configuration_page_test.go"} {
		fs := keyFlags()
		if err := fs.Parse([]string{"--node-id=a", "--" + key + "=" + impossible}); err != nil {
			t.Fatal(err)
		}
		if _, err := config.Load(fs, nil); err != nil {
			line, _, _ := strings.Cut(err.Error(), "\n")
			if _, want, ok := strings.Cut(line, "want "); ok {
				return want
			}
		}
	}
	t.Errorf("no value of %s is refused: what does it want?", key)
	return ""
}

// section is a mapping of the file, or a list of mappings.
type section struct {
	name string
	of   reflect.Type
	seen map[reflect.Type]string // the names under which types are on the page already
}

// configSections returns what can only be in the file: what the program prints and is no flag.
func configSections(t *testing.T) (all []section) {
	t.Helper()
	var printed bytes.Buffer
	if err := loadConfig(t).WriteYAML(&printed); err != nil {
		t.Fatal(err)
	}
	var root yaml.Node
	if err := yaml.Unmarshal(printed.Bytes(), &root); err != nil {
		t.Fatal(err)
	}
	types := map[string]reflect.Type{
		"limits":         reflect.TypeFor[config.Limits](),
		"listeners":      reflect.TypeFor[config.Listener](),
		"authentication": reflect.TypeFor[config.Authentication](),
		"connectors":     reflect.TypeFor[config.Connector](),
		"histories":      reflect.TypeFor[config.History](),
	}
	seen, flags := map[reflect.Type]string{}, keyFlags()
	for i := 0; i < len(root.Content[0].Content); i += 2 {
		name := root.Content[0].Content[i].Value
		if flags.Lookup(name) != nil {
			continue
		}
		if types[name] == nil {
			t.Errorf("the page has no section %s", name)
			continue
		}
		seen[types[name]] = name
		if s := (section{name, types[name], seen}); name == "limits" { // to which others refer
			all = slices.Insert(all, 0, s)
		} else {
			all = append(all, s)
		}
	}
	return append(all, section{"http-jwt", reflect.TypeFor[config.HTTPJWT](), seen}) // is printed only if it is set
}

// write adds the table of the section, and those of the mappings in it.
func (s section) write(t *testing.T, page *strings.Builder, about string) {
	t.Helper()
	s.seen[s.of] = s.name
	fmt.Fprintf(page, "\n### `%s`\n\n", s.name)
	if about != "" {
		fmt.Fprintf(page, "%s.\n\n", strings.ToUpper(about[:1])+about[1:])
	}
	page.WriteString("| key | value | meaning |\n|---|---|---|\n")
	var inner []func()
	s.eachField(func(f reflect.StructField) {
		name, _, _ := strings.Cut(f.Tag.Get("yaml"), ",")
		doc := f.Tag.Get("doc")
		if doc == "" {
			t.Errorf("%s: %s has no doc tag", s.name, name)
		}
		of := mappingOf(f.Type)
		value := ""
		switch {
		case of == nil:
			value = valueOf(t, f.Type)
		case of.NumField() == 0:
			value = "`{}`"
		case s.seen[of] != "":
			value = fmt.Sprintf("as in `%s`", s.seen[of])
		default:
			value = "see below"
			below := section{s.name + ": " + name, of, s.seen}
			switch f.Type.Kind() {
			case reflect.Map:
				below.name += ": NAME"
			case reflect.Slice:
				value = "a list: see below"
			}
			s.seen[of] = below.name
			inner = append(inner, func() { below.write(t, page, doc) })
		}
		fmt.Fprintf(page, "| `%s` | %s | %s |\n", name, cell(withoutExamples.Replace(value)), cell(doc))
	})
	for _, write := range inner {
		write()
	}
}

// eachField calls f for each key of the mapping.
func (s section) eachField(f func(reflect.StructField)) {
	for i := range s.of.NumField() {
		field := s.of.Field(i)
		switch tag := field.Tag.Get("yaml"); {
		case strings.HasSuffix(tag, ",inline"):
			section{of: field.Type}.eachField(f)
		case tag != "" && tag != "-":
			f(field)
		}
	}
}

// mappingOf returns the struct that a value of this type has keys of, or nil.
func mappingOf(of reflect.Type) reflect.Type {
	if of.Kind() == reflect.Pointer || of.Kind() == reflect.Map || of.Kind() == reflect.Slice {
		of = of.Elem()
	}
	if of.Kind() != reflect.Struct || reflect.PointerTo(of).Implements(reflect.TypeFor[yaml.Unmarshaler]()) {
		return nil
	}
	return of
}

// valueOf says what a value of this type looks like, where possible in the words of its error.
func valueOf(t *testing.T, of reflect.Type) string {
	t.Helper()
	if of.Kind() == reflect.Pointer {
		of = of.Elem()
	}
	if u, ok := reflect.New(of).Interface().(yaml.Unmarshaler); ok {
		err := u.UnmarshalYAML(&yaml.Node{Kind: yaml.ScalarNode, Value: "."})
		if err == nil {
			t.Errorf("%v takes anything", of)
			return ""
		}
		return strings.TrimPrefix(err.Error(), "want ")
	}
	switch of.Kind() {
	case reflect.Bool:
		return "true or false"
	case reflect.Int, reflect.Uint16:
		return "a whole number"
	case reflect.Float64:
		return "a number"
	case reflect.Slice:
		if item := valueOf(t, of.Elem()); item != "text" {
			return "a list: " + item
		}
		return "a list"
	case reflect.Map:
		return "keys and values"
	}
	return "text"
}
