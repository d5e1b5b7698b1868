package pubsub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/mqttclient"
)

// subFlags are the flags of sub.
type subFlags struct {
	clientFlags
	options                  packet.Subscription // for all filters
	retainHandling           string
	noRetained, retainedOnly bool // leave out retained messages, or all others
	removeRetained           bool
	filterOut                []string
	unsubscribe              []string
	exitAfterSubscribe       bool
	count                    uint
	timeoutSeconds           uint
	verbose                  bool
	noNewline                bool
	format                   string
}

// retainHandlings are the names of the values of Retain Handling, in order.
var retainHandlings = []string{"always", "new", "never"}

func subCommand() *cobra.Command {
	var f subFlags
	cmd := &cobra.Command{
		Use:   "sub -t filter [-t filter ...]",
		Short: "Subscribe and print messages until interrupted",
		Long: `Subscribe and print messages until interrupted.

If the connection is lost, sub connects again, to the next host of -h, and subscribes
again. Without -c, messages that are published meanwhile are missed.

Each message is acknowledged after it is printed. With -c the broker keeps
messages that were not acknowledged, and sends them the next time. With -C the
program exits when the last message is acknowledged. A QoS 2 message that is
printed just before an interrupt may be printed again the next time, because sub
keeps no state on disk.

-F prints each message in a format. After % comes a part of the message: %t topic,
%p payload, %x payload in hexadecimal, %l its length, %q QoS, %r retain flag, %m
Packet Identifier, %j all as JSON, %J the same for payloads that are JSON, %I time,
%U seconds since 1970. Properties: %A %C %D %E %F %P %R %S. %-20.20t is a field of
20 bytes. @ and a letter of strftime is a part of the time, such as @H:@M:@S.`,
	}
	f.clientFlags.add(cmd)
	fs := cmd.Flags()
	fs.StringVar(&f.retainHandling, "retain-handling", "always", "when to send retained messages: always, new (only if the subscription is new) or never, MQTT 5 only")
	fs.BoolVar(&f.options.RetainAsPublished, "retain-as-published", false, "keep the RETAIN flag of live messages as it was published, MQTT 5 only")
	fs.BoolVar(&f.options.NoLocal, "no-local", false, "leave out messages that this Client Identifier publishes, MQTT 5 only")
	fs.BoolVarP(&f.noRetained, "no-retained", "R", false, "leave out retained messages")
	fs.BoolVar(&f.retainedOnly, "retained-only", false, "print retained messages only, and exit at the first live message")
	fs.BoolVar(&f.removeRetained, "remove-retained", false, "delete each retained message that arrives, even if -R leaves it out, but not if -T does")
	fs.StringArrayVarP(&f.filterOut, "filter-out", "T", nil, "leave out messages whose topic matches this filter")
	fs.StringArrayVarP(&f.unsubscribe, "unsubscribe", "U", nil, "unsubscribe the session from this filter, after subscribing")
	fs.BoolVarP(&f.exitAfterSubscribe, "exit-after-subscribe", "E", false, "exit when the subscription is acknowledged")
	fs.UintVarP(&f.count, "count", "C", 0, "exit after this number of messages (0: never)")
	fs.UintVarP(&f.timeoutSeconds, "timeout", "W", 0, "exit after this number of seconds, with exit code 27 (0: never)")
	cli.ReadWith(fs, cli.Seconds, "timeout")
	fs.BoolVarP(&f.verbose, "verbose", "v", false, "print the topic before each message")
	fs.BoolVarP(&f.noNewline, "no-newline", "N", false, "print no end of line after each message")
	fs.StringVarP(&f.format, "format", "F", "", "print each message in this format, see above")
	output := cli.OutputFlag(cmd, "text", "json")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := f.check(); err != nil {
			return cli.Usage(err)
		}
		format, err := f.parseFormat(output.JSON())
		if err != nil {
			return cli.Usage(err)
		}
		out := cmd.OutOrStdout()
		if output.JSON() {
			out = cli.JSONWriter(out)
		}
		return f.subscribe(cmd.Context(), cmd.ErrOrStderr(), &printer{out: out, format: format})
	}
	return cmd
}

func (f *subFlags) check() error {
	if err := f.clientFlags.check(); err != nil {
		return err
	}
	if len(f.topics) == 0 && len(f.unsubscribe) == 0 {
		return errors.New("-t is missing: want a topic")
	}
	handling := slices.Index(retainHandlings, f.retainHandling)
	f.options.RetainHandling = byte(max(handling, 0))
	switch {
	case handling < 0:
		return fmt.Errorf("--retain-handling %q: want one of %s", f.retainHandling, strings.Join(retainHandlings, ", "))
	case f.protocol() != packet.V5 && f.options != packet.Subscription{}:
		return errors.New("--retain-handling, --retain-as-published and --no-local need MQTT 5")
	case f.exitAfterSubscribe && f.removeRetained:
		return errors.New("-E waits for no message, so --remove-retained has nothing to do")
	case f.noRetained && f.retainedOnly:
		return errors.New("-R and --retained-only together would hide all messages")
	}
	return cmp.Or(checkFilters("-t", f.topics), checkFilters("-T", f.filterOut), checkFilters("-U", f.unsubscribe))
}

// checkFilters returns an error for the first invalid one of the filters that a flag names.
func checkFilters(flag string, filters []string) error {
	for _, filter := range filters {
		if _, _, _, err := topic.ParseShare(filter); err != nil {
			return fmt.Errorf("%s %q: %w", flag, filter, err)
		}
	}
	return nil
}

// parseFormat returns how messages are printed.
func (f *subFlags) parseFormat(asJSON bool) (format, error) {
	text := "%p"
	switch {
	case asJSON && f.format != "":
		return nil, errors.New("-o json and -F: want one of them")
	case asJSON:
		return format{appendOwnJSON}, nil
	case f.format != "":
		text = f.format
	case f.verbose:
		text = "%t %p"
	}
	parsed, err := parseFormat(text)
	if err == nil && !f.noNewline {
		parsed = parsed.literal("\n")
	}
	return parsed, err
}

// printer prints messages in a format, each with one write.
type printer struct {
	out    io.Writer
	format format
	line   []byte
}

func (p *printer) print(m *packet.Publish) error {
	r := receivedMessage{Publish: m, at: time.Now()}
	r.MessageProperties, _ = packet.ParseForward(m.Forward) // that of a decoded packet is valid
	p.line = p.line[:0]
	for _, part := range p.format {
		p.line = part(p.line, &r)
	}
	_, err := p.out.Write(p.line)
	return err
}

// reader takes messages until there are enough.
type reader struct {
	f       *subFlags
	printer *printer
	done    chan struct{} // closed when there are enough, after err is set
	err     error
	wake    chan struct{} // has a value when toDelete is not empty

	mu       sync.Mutex // guards the fields below
	ended    bool
	printed  uint
	toDelete []string // topics whose retained messages are to be deleted
	// deleted has topics whose retained messages were deleted, until the empty message that
	// deletes them comes back.
	deleted map[string]bool
}

// handleMessage prints a message if it is wanted. It returns false if the message must not be
// acknowledged, so that a durable session keeps it for the next time.
func (r *reader) handleMessage(m *packet.Publish) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	name := string(m.Topic)
	if len(m.Payload) == 0 && r.deleted[name] {
		delete(r.deleted, name)
		if r.f.retainedOnly && len(r.deleted) == 0 { // it is live, too
			r.end(nil)
		}
		return true
	}
	if r.f.retainedOnly && !m.Retain {
		r.end(nil)
	}
	if r.ended || r.f.exitAfterSubscribe {
		return false
	}
	if slices.ContainsFunc(r.f.filterOut, func(filter string) bool { return topic.MatchOne(filter, name) }) {
		return true
	}
	if r.f.removeRetained && m.Retain && len(m.Payload) > 0 {
		r.toDelete = append(r.toDelete, name)
		r.deleted[name] = true
		select {
		case r.wake <- struct{}{}:
		default: // it has a value already
		}
	}
	if r.f.noRetained && m.Retain {
		return true
	}
	if err := r.printer.print(m); err != nil {
		r.end(fmt.Errorf("print message: %w", err))
		return false
	}
	if r.printed++; r.printed == r.f.count {
		r.end(nil)
	}
	return true
}

// end makes the reader accept no more messages. The caller holds mu.
func (r *reader) end(err error) {
	if !r.ended {
		r.ended, r.err = true, err
		close(r.done)
	}
}

// subscribe prints messages until there are enough, ctx ends, or the server refuses the client.
func (f *subFlags) subscribe(ctx context.Context, notes io.Writer, p *printer) error {
	o, err := f.clientFlags.options(notes)
	if err != nil {
		return err
	}
	r := &reader{f: f, printer: p, done: make(chan struct{}), wake: make(chan struct{}, 1), deleted: map[string]bool{}}
	o.Message = r.handleMessage
	o.Subscribe, o.Unsubscribe = f.properties.subscribe, f.properties.unsubscribe
	for _, filter := range f.topics {
		s := f.options
		s.Filter, s.QoS = filter, packet.QoS(f.qos)
		o.Subscribe.Subscriptions = append(o.Subscribe.Subscriptions, s)
	}
	o.Unsubscribe.Filters = f.unsubscribe
	if f.exitAfterSubscribe {
		o.Subscribed = func() {
			r.mu.Lock()
			r.end(nil)
			r.mu.Unlock()
		}
	}
	if f.timeoutSeconds > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(min(f.timeoutSeconds, math.MaxInt64/uint(time.Second)))*time.Second)
		defer cancel()
	}
	hub := mqttclient.NewHub()
	defer hub.Close()
	c, err := mqttclient.Open(ctx, hub, o)
	if err != nil {
		return addAdvice(exitError(ctx, err))
	}
	err = r.wait(ctx, c)
	return addAdvice(cmp.Or(exitError(ctx, err), c.Close()))
}

// wait waits for the end, and deletes retained messages meanwhile.
func (r *reader) wait(ctx context.Context, c *mqttclient.Client) error {
	for {
		select {
		case <-r.wake:
			if err := r.deleteRetained(ctx, c); err != nil {
				return err
			}
		case <-r.done:
			return cmp.Or(r.err, r.deleteRetained(ctx, c), c.Settle(ctx))
		case <-c.Done():
			return c.Err()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// deleteRetained deletes the retained messages on the topics in r.toDelete.
func (r *reader) deleteRetained(ctx context.Context, c *mqttclient.Client) error {
	r.mu.Lock()
	topics := r.toDelete
	r.toDelete = nil
	r.mu.Unlock()
	for _, name := range topics {
		if err := c.Publish(ctx, &packet.Publish{Topic: []byte(name), QoS: packet.QoS1, Retain: true}); err != nil {
			return err
		}
	}
	return nil
}

// exitError distinguishes the timeout of -W from an interrupt, which is the normal end of sub.
func exitError(ctx context.Context, err error) error {
	switch {
	case err == nil || errors.Is(ctx.Err(), context.Canceled):
		return nil
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return &cli.Error{Code: cli.ExitTimeout, Err: errors.New("timed out")}
	}
	return err
}

// appendOwnJSON prints a message as one line of -o json. If the payload is not valid UTF-8, the
// line has payload_base64 instead of payload.
func appendOwnJSON(b []byte, m *receivedMessage) []byte {
	line := struct {
		Topic  string  `json:"topic"`
		QoS    byte    `json:"qos"`
		Retain bool    `json:"retain"`
		Dup    bool    `json:"dup"`
		Text   *string `json:"payload,omitempty"`
		Bytes  []byte  `json:"payload_base64,omitempty"`
	}{Topic: string(m.Topic), QoS: byte(m.QoS), Retain: m.Retain, Dup: m.Dup}
	if utf8.Valid(m.Payload) {
		text := string(m.Payload)
		line.Text = &text
	} else {
		line.Bytes = m.Payload
	}
	return append(appendJSONValue(b, line), '\n')
}
