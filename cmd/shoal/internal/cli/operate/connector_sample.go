package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/internal/topics"
)

// maxSampleBytes is what fits into a request to the API.
const maxSampleBytes = 1 << 20

// sampleTest is a run of the command connector test.
type sampleTest struct {
	api                                  *apiClient
	sample                               types.ConnectorSample
	message, file, birthFile, configFile string
	properties                           []string
	wait                                 time.Duration
}

func connectorTestCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "test NAME", Short: "Show what a connector makes of a sample or a live message", Args: cobra.ExactArgs(1),
		Long: `Show what a connector makes of a sample or a live message, and write nothing.

Without --message or --file, it waits for a message on the connector's topics.
With --config, it tests the connector in that file, and a sample needs no node.
PostgreSQL converts the values, but runs no constraints and no triggers.
The exit code is 1 if the message would not be written.`,
	}
	t := &sampleTest{api: apiFlags(cmd)}
	flags, output := cmd.Flags(), cli.OutputFlag(cmd, "table")
	flags.StringVarP(&t.sample.Topic, "topic", "t", "", "topic of the sample, or a filter for the live message; one of the connector's if missing")
	flags.StringVarP(&t.message, "message", "m", "", "payload of the sample")
	flags.StringVarP(&t.file, "file", "f", "", "file with the payload of the sample; - for standard input")
	flags.StringVar(&t.sample.Client, "client", "sample", "Client Identifier of the sample's publisher")
	flags.StringVar(&t.sample.User, "user", "sample", "user name of the sample's publisher")
	flags.StringArrayVar(&t.properties, "property", nil, "a User Property of the sample, as `NAME=VALUE`; may be repeated")
	flags.StringVar(&t.birthFile, "birth", "", "file with the Sparkplug birth that names the aliases; the one that the cluster knows if missing")
	flags.StringVar(&t.configFile, "config", "", "configuration file with the connector; that of the node if missing")
	flags.DurationVar(&t.wait, "timeout", 30*time.Second, "how long to wait for a live message")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		t.sample.Name = args[0]
		if err := t.readFlags(); err != nil {
			return cli.Usage(err)
		}
		tested, err := t.run(cmd.Context())
		if err == nil {
			err = output.Write(cmd.OutOrStdout(), tested, func(w io.Writer) error { return writeTested(w, t.sample.PayloadBase64, &tested) })
		}
		if err == nil && cmp.Or(tested.Ignored, tested.Rejection, tested.Failure) != "" {
			return cli.Silent(cli.ExitFailed)
		}
		return err
	}
	return cmd
}

func (t *sampleTest) isLive() bool { return t.file == "" && !t.api.cmd.Flags().Changed("message") }

func (t *sampleTest) readFlags() (err error) {
	s, flags := &t.sample, t.api.cmd.Flags()
	validate := topic.ValidateName
	if t.isLive() {
		validate = topic.ValidateFilter
	}
	switch err := validate(cmp.Or(s.Topic, "any")); {
	case err != nil:
		return fmt.Errorf("--topic: %w", err)
	case t.file != "" && flags.Changed("message"):
		return errors.New("want --message or --file, not both")
	case t.isLive() && (flags.Changed("client") || flags.Changed("user") || t.properties != nil):
		return errors.New("--client, --user and --property describe a sample: add --message or --file")
	}
	for _, p := range t.properties {
		name, value, ok := strings.Cut(p, "=")
		if !ok {
			return fmt.Errorf("--property %q: want NAME=VALUE", p)
		}
		s.Properties.User = append(s.Properties.User, topics.UserProperty{Name: name, Value: value})
	}
	if s.PayloadBase64 = []byte(t.message); t.file != "" {
		s.PayloadBase64, err = t.readPayload(t.file)
	}
	if t.birthFile != "" && err == nil {
		s.Birth, err = t.readPayload(t.birthFile)
	}
	return err
}

func (t *sampleTest) readPayload(path string) ([]byte, error) {
	in := t.api.cmd.InOrStdin()
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		in = f
	}
	data, err := io.ReadAll(io.LimitReader(in, maxSampleBytes+1))
	if len(data) > maxSampleBytes {
		return nil, fmt.Errorf("%s: want a payload of at most 1 MiB", path)
	}
	return data, err
}

func (t *sampleTest) run(ctx context.Context) (tested connector.Tested, err error) {
	s := &t.sample
	d, err := t.definition(ctx)
	switch {
	case err != nil:
		return tested, err
	case d.Bridge:
		return d.Test(ctx, nil) // says why not
	case s.Topic == "" && len(d.Topics) == 0:
		return tested, cli.Usage(errors.New("the connector has not subscribed yet: name a topic with --topic"))
	case t.isLive():
		if err := t.api.awaitMessage(ctx, d, t.wait, s); err != nil {
			return tested, err
		}
	case s.Topic == "":
		s.Topic = strings.NewReplacer("+", "x", "#", "x").Replace(d.Topics[0])
	}
	if d.Kind == nil {
		err = t.api.call(ctx, "test a connector", http.MethodPost, "/api/v1/connector/test", s, &tested)
		return tested, err
	}
	m, err := s.Message()
	if err != nil {
		return tested, err
	}
	return d.Test(ctx, m)
}

// definition returns the connector in the file. Of one in the cluster it returns the topics, and no Kind.
func (t *sampleTest) definition(ctx context.Context) (*connector.Definition, error) {
	if t.configFile == "" {
		s, err := t.api.connector(ctx, t.sample.Name)
		return &connector.Definition{Topics: s.Topics, Excluded: s.ExcludedTopics, Bridge: s.Kind == "mqtt"}, err
	}
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	config.AddFlags(flags)
	_ = flags.Set(config.FileFlag, t.configFile) // cannot fail: the flag takes any text
	c, err := config.Load(flags, os.Environ())
	if err != nil {
		return nil, cli.Usage(err)
	}
	if section.Drivers == nil {
		return nil, errors.New("--config: this program has no drivers for targets")
	}
	for _, x := range c.Connectors {
		if x.Name == t.sample.Name {
			driver, err := section.Drivers(&x)
			kind, _ := driver.(connector.Kind)
			return &connector.Definition{Topics: x.Topics, Excluded: x.ExcludeTopics, Bridge: x.MQTT != nil, Kind: kind}, err
		}
	}
	return nil, cli.Usage(fmt.Errorf("%s has no connector %q", t.configFile, t.sample.Name))
}

func writeTested(out io.Writer, payload []byte, t *connector.Tested) error {
	shown := fmt.Sprintf("%d bytes", len(payload))
	if text := strings.Join(strings.Fields(string(payload)), " "); strconv.CanBackquote(text) && text != "" {
		shown += cli.Visible(fmt.Sprintf(": %.500s", text))
	}
	w := cli.NewTableWriter(out)
	fmt.Fprintf(w, "topic\t%s\npayload\t%s\n", quoteName(t.Topic), shown)
	if len(t.Rows) > 0 {
		fmt.Fprintf(w, "\n%s\n", strings.Join(t.Columns, "\t"))
	}
	for _, row := range t.Rows {
		cells := make([]string, len(row))
		for i, value := range row {
			if cells[i] = "(null)"; value != nil {
				cells[i] = cmp.Or(cli.Visible(*value), `""`)
			}
		}
		fmt.Fprintln(w, strings.Join(cells, "\t"))
	}
	if t.More > 0 {
		fmt.Fprintf(w, "and %d more\n", t.More)
	} else if len(t.Rows) == 0 && t.Rejection == "" {
		fmt.Fprintln(w, "\nThe message has no items, so there is nothing to write.")
	}
	for _, note := range [][2]string{
		{"The message has no", strings.Join(t.Absent, ", and no ")},
		{"The connector would not get this message:", t.Ignored},
		{"The message would be set aside:", t.Rejection},
		{"The target has not checked these values:", t.Failure},
	} {
		if note[1] != "" {
			fmt.Fprintf(w, "\n%s %s.\n", note[0], oneLine(note[1]))
		}
	}
	return w.Flush()
}
