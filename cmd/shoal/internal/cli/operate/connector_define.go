package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
)

// maxDefinitionBytes is more than the cluster stores. A larger file was probably named by mistake.
const maxDefinitionBytes = 1 << 20

// targetKeys are those of a connector, of which it has one.
var targetKeys = []string{"postgres", "kafka", "http", "mqtt"}

// draftFlags are the flags of connector add and edit. Each changes keys of the connector's YAML.
type draftFlags struct {
	cmd                                *cobra.Command
	file, postgres, kafka, http, table string
	topics, set, unset                 []string
	noCheck                            bool
}

func addDraftFlags(cmd *cobra.Command) *draftFlags {
	f, flags := &draftFlags{cmd: cmd}, cmd.Flags()
	flags.StringArrayVar(&f.topics, "topic", nil, "a Topic Filter whose messages it writes; may be repeated")
	flags.StringVar(&f.postgres, "postgres", "", "write to PostgreSQL at this `URL`, such as postgres://user:password@host/database")
	flags.StringVar(&f.table, "table", "", "the table in PostgreSQL; the name of the connector if missing")
	flags.StringVar(&f.kafka, "kafka", "", "write to Kafka at `HOST:PORT`, or several with commas; its topic is the name of the connector")
	flags.StringVar(&f.http, "http", "", "post each message to this `URL`")
	flags.StringVarP(&f.file, "file", "f", "", "YAML file with the connector's settings, or a configuration that has it; - for standard input")
	flags.StringArrayVar(&f.set, "set", nil, "change any setting, as `KEY=VALUE` such as postgres.columns.temp=json.temp; may be repeated")
	flags.BoolVar(&f.noCheck, "no-check", false, "store the definition although the target is away or refuses")
	return f
}

func connectorAddCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "add NAME", Short: "Define a connector in the cluster, and start it", Args: cobra.ExactArgs(1),
		Long: `Define a connector in the cluster, and start it.

It has the same settings as a connector in the configuration file. The flags override
--file. A value of --set that begins with [ or { is YAML. A node first connects to the
target, and nothing is stored if that fails.

The command reads the files of settings such as password-file and ca on this machine, and the
cluster stores their contents. No command shows those again, nor the URL of --postgres
or --http. To keep a URL out of the shell's history, use --set postgres.url-file=FILE.`,
		Example: `  shoal connector add archive --topic 'plant/#' --postgres postgres://shoal:secret@db/plant
  shoal connector add cloud --file cloud.yaml`,
	}
	a, f := apiFlags(cmd), addDraftFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		d, err := f.draft(args[0], &yaml.Node{Kind: yaml.MappingNode})
		if err != nil {
			return cli.Usage(err)
		}
		return a.define("add a connector", "/api/v1/connectors", d, "added")
	}
	return cmd
}

func connectorEditCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "edit NAME", Short: "Change a connector that is defined in the cluster", Args: cobra.ExactArgs(1),
		Long: `Change a connector that is defined in the cluster. What waits for it, in its queue
or in a history, is written first.

The flags are those of "shoal connector add". --topic replaces all its topics, and
--file all its settings. One with the value (stored) keeps its file. If the address, the
login or the TLS settings of the target change, give its secrets again.`,
		Example: `  shoal connector edit archive --topic 'plant/#' --topic 'office/#'
  shoal connector edit archive --set max-attempts=10 --unset exclude-topics`,
	}
	a, f := apiFlags(cmd), addDraftFlags(cmd)
	cmd.Flags().StringArrayVar(&f.unset, "unset", nil, "remove the setting `KEY`, such as postgres.password-file; may be repeated")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !slices.ContainsFunc([]string{"topic", "postgres", "table", "kafka", "http", "file", "set", "unset"}, cmd.Flags().Changed) {
			return cli.Usage(errors.New("nothing to change: want a flag such as --topic, --set or --file"))
		}
		old, err := a.connectorSource(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		keys, err := config.FindConnector("the stored definition", old.Name, []byte(old.YAML))
		if err != nil && f.file == "" {
			return err
		}
		d, err := f.draft(old.Name, withoutLines(keys))
		if d.Revision = old.Revision; err != nil {
			return cli.Usage(err)
		}
		return a.define("edit a connector", "/api/v1/connector/edit", d, "changed")
	}
	return cmd
}

func connectorDefinitionCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "definition NAME", Short: "Print the settings of a connector that is defined in the cluster", Args: cobra.ExactArgs(1),
		Long: "Print the settings of a connector that is defined in the cluster, without secrets.\n\n\"shoal connector edit NAME --file\" takes the same form.",
	}
	a := apiFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		s, err := a.connectorSource(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		if len(s.Missing) > 0 {
			s.YAML += "# The cluster lacks secrets, or their key. Give these again: " + strings.Join(s.Missing, ", ") + "\n"
		}
		_, err = io.WriteString(cmd.OutOrStdout(), s.YAML)
		return err
	}
	return cmd
}

func (a *apiClient) connectorSource(ctx context.Context, name string) (s connector.Source, err error) {
	err = a.call(ctx, "read the definition of a connector", http.MethodGet, "/api/v1/connector/definition?"+url.Values{"name": {name}}.Encode(), nil, &s)
	return s, err
}

func (a *apiClient) define(what, path string, d connector.Draft, done string) error {
	var s connector.Status
	if err := a.call(a.cmd.Context(), what, http.MethodPost, path, d, &s); err != nil {
		return err
	}
	text := fmt.Sprintf("connector %s is %s, and is %s", s.Name, done, s.State)
	if s.Reason != "" {
		text += ": " + s.Reason
	}
	text = oneLine(text)
	if s.ManagedBy != "" {
		text += "\nit is managed by " + managerText(s.ManagedBy)
	}
	for _, n := range s.Notices {
		text += "\n" + oneLine(n.Text)
	}
	_, err := fmt.Fprintln(a.cmd.OutOrStdout(), text)
	return err
}

// draft applies the flags to keys, and reads the files that the result names. It checks the keys here, because only here
// an error can name the line of --file.
func (f *draftFlags) draft(name string, keys *yaml.Node) (d connector.Draft, err error) {
	d = connector.Draft{Name: name, Files: map[string]string{}, NoCheck: f.noCheck}
	if f.file != "" {
		if keys, err = f.readFile(name); err != nil {
			return d, err
		}
	}
	if err := f.apply(keys, &d); err != nil {
		return d, err
	}
	c, err := config.ReadConnector(f.file, name, keys, slices.Collect(maps.Keys(d.Files)))
	if err != nil {
		return d, err
	}
	for _, k := range config.FileKeys(c) {
		if err := k.Load(d.Files, "", os.LookupEnv); err != nil {
			return d, fmt.Errorf("connector %s: %w; this command reads the file on this machine", name, err)
		}
	}
	d.YAML = config.FormatConnector(c)
	return d, nil
}

func (f *draftFlags) readFile(name string) (_ *yaml.Node, err error) {
	var text []byte
	if f.file != "-" {
		text, err = filewatch.ReadCommented(f.file, maxDefinitionBytes)
	} else if text, err = io.ReadAll(io.LimitReader(f.cmd.InOrStdin(), maxDefinitionBytes+1)); len(text) > maxDefinitionBytes {
		err = errors.New("want at most 1 MiB")
	} else if err == nil {
		text, err = filewatch.DecodeCommented(text)
	}
	if err != nil {
		return nil, fmt.Errorf("--file: %w", err)
	}
	return config.FindConnector(f.file, name, text)
}

// apply changes keys as the flags say. A URL becomes a file of d.
func (f *draftFlags) apply(keys *yaml.Node, d *connector.Draft) error {
	flags := f.cmd.Flags()
	for _, key := range f.unset {
		if !unsetKey(keys, strings.Split(key, ".")...) {
			return fmt.Errorf("--unset %s: the connector has no such key: see shoal connector definition %s", key, d.Name)
		}
	}
	switch kinds := slices.DeleteFunc(slices.Clone(targetKeys), func(kind string) bool { return !flags.Changed(kind) }); {
	case len(kinds) > 1:
		return errors.New("want only one of --postgres, --kafka and --http: a connector has one target")
	case len(kinds) == 1 && f.postgres+f.kafka+f.http == "":
		return fmt.Errorf("--%s: is empty; is the variable set?", kinds[0])
	case len(kinds) == 1:
		f.setTarget(keys, kinds[0], d)
	}
	if f.topics != nil {
		list := &yaml.Node{Kind: yaml.SequenceNode}
		for _, filter := range f.topics {
			list.Content = append(list.Content, textNode(filter))
		}
		setKey(keys, list, "topics")
	}
	for _, assignment := range f.set {
		key, text, ok := strings.Cut(assignment, "=")
		if !ok || key == "" {
			return errors.New("--set: want KEY=VALUE, such as max-attempts=10")
		}
		value := textNode(text)
		if strings.HasPrefix(text, "[") || strings.HasPrefix(text, "{") {
			var err error
			if value, err = filewatch.ParseYAMLValue([]byte(text)); err != nil {
				return fmt.Errorf("--set %s: %w", key, err)
			}
		}
		setKey(keys, withoutLines(value), strings.Split(key, ".")...)
	}
	switch isPostgres := findKey(keys, "postgres") != nil; {
	case !slices.ContainsFunc(targetKeys, func(kind string) bool { return findKey(keys, kind) != nil }) && f.file == "":
		return errors.New("want a target: --postgres URL, --kafka HOST:PORT, --http URL, or any with --file")
	case findKey(keys, "topics") == nil && findKey(keys, "mqtt") == nil && f.file == "":
		return errors.New("want --topic with a Topic Filter, such as 'plant/#'")
	case flags.Changed("table") && !isPostgres:
		return errors.New("--table: is only for PostgreSQL")
	case flags.Changed("table"):
		setKey(keys, textNode(f.table), "postgres", "table")
	case isPostgres && findKey(keys, "postgres", "table") == nil: // these characters would need quotes in SQL
		setKey(keys, textNode(strings.NewReplacer(".", "_", "-", "_").Replace(strings.ToLower(d.Name))), "postgres", "table")
	}
	return nil
}

// setTarget keeps the other keys of a target of the same kind.
func (f *draftFlags) setTarget(keys *yaml.Node, kind string, d *connector.Draft) {
	for _, other := range targetKeys {
		if other != kind {
			unsetKey(keys, other)
		}
	}
	if kind == "kafka" {
		setKey(keys, textNode(f.kafka), kind, "brokers")
		setKey(keys, cmp.Or(findKey(keys, kind, "topic"), textNode(d.Name)), kind, "topic")
		return
	}
	unsetKey(keys, kind, "url")
	setKey(keys, textNode(config.StoredFile), kind, "url-file")
	d.Files["url-file"] = f.postgres + f.http
}

func textNode(text string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text}
}

// withoutLines keeps errors from naming lines of a text that the user has not written. n may be nil.
func withoutLines(n *yaml.Node) *yaml.Node {
	if n != nil {
		n.Line = 0
		for _, inner := range n.Content {
			withoutLines(inner)
		}
	}
	return n
}

// keyIndex returns the place of a key among the contents of a mapping, or -1.
func keyIndex(n *yaml.Node, key string) int {
	for i := 0; n != nil && n.Kind == yaml.MappingNode && i < len(n.Content); i += 2 {
		if n.Content[i].Value == key {
			return i
		}
	}
	return -1
}

// findKey returns the value at a path of keys, or nil.
func findKey(n *yaml.Node, path ...string) *yaml.Node {
	for _, key := range path {
		i := keyIndex(n, key)
		if i < 0 {
			return nil
		}
		n = n.Content[i+1]
	}
	return n
}

// setKey makes the mappings on the way that are missing.
func setKey(mapping, value *yaml.Node, path ...string) {
	if len(path) > 1 {
		inner := findKey(mapping, path[0])
		if inner == nil || inner.Kind != yaml.MappingNode {
			inner = &yaml.Node{Kind: yaml.MappingNode}
		}
		setKey(inner, value, path[1:]...)
		value = inner
	}
	if i := keyIndex(mapping, path[0]); i >= 0 {
		mapping.Content[i+1] = value
	} else {
		mapping.Content = append(mapping.Content, textNode(path[0]), value)
	}
}

func unsetKey(n *yaml.Node, path ...string) (found bool) {
	n = findKey(n, path[:len(path)-1]...)
	i := keyIndex(n, path[len(path)-1])
	if i >= 0 {
		n.Content = slices.Delete(n.Content, i, i+2)
	}
	return i >= 0
}
