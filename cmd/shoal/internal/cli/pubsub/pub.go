package pubsub

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/mqttclient"
)

// maxLineBytes limits a line of -l to the usual maximum payload of brokers.
const maxLineBytes = 1 << 20

// maxPayloadBytes is the size of the largest packet of MQTT.
const maxPayloadBytes = 256 << 20

// waitCheckInterval is how often pub looks whether the broker still answers.
const waitCheckInterval = 2 * time.Second

// pubFlags are the flags of pub.
type pubFlags struct {
	clientFlags
	messages                     []string
	file                         string
	stdinLines, stdinFile, empty bool
	retain                       bool
	messageExpiry, repeat        uint32
	window                       uint16
	repeatDelay                  float64 // seconds
}

func pubCommand() *cobra.Command {
	var f pubFlags
	cmd := &cobra.Command{
		Use:   "pub -t topic {-m message | -n | -f file | -s | -l}",
		Short: "Publish messages; the exit code is 0 when all are acknowledged",
		Long: `Publish messages; the exit code is 0 when all are acknowledged.

If the connection is lost, pub connects again, to the next host of -h, and sends
again what was not acknowledged. At QoS 1 a message may then arrive twice. At QoS 2
it arrives once; before MQTT 5 this needs -c.`,
	}
	f.add(cmd)
	fs := cmd.Flags()
	fs.StringArrayVarP(&f.messages, "message", "m", nil, "the `message`")
	fs.BoolVarP(&f.empty, "null-message", "n", false, "an empty message; with -r it clears the topic's retained message")
	fs.StringVarP(&f.file, "file", "f", "", "a file whose content is the message")
	fs.BoolVarP(&f.stdinFile, "stdin-file", "s", false, "all of standard input is the message")
	fs.BoolVarP(&f.stdinLines, "stdin-line", "l", false, "each line of standard input is a message")
	fs.BoolVarP(&f.retain, "retain", "r", false, "make it the topic's retained message")
	fs.Uint32Var(&f.messageExpiry, "message-expiry", 0, "seconds until the message expires, MQTT 5 only (0: never)")
	fs.Uint32Var(&f.repeat, "repeat", 1, "how many times to publish the message")
	fs.Float64Var(&f.repeatDelay, "repeat-delay", 0, "seconds to wait between repeats")
	cli.ReadWith(fs, cli.Seconds, "message-expiry")
	cli.ReadWith(fs, cli.Fraction, "repeat-delay")
	fs.Uint16VarP(&f.window, "max-inflight", "M", 20, "how many lines of -l may be unacknowledged at QoS 1 and 2")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := cmp.Or(f.check(), f.checkOneSource(), f.checkMessage()); err != nil {
			return cli.Usage(err)
		}
		next, err := f.source(cmd.InOrStdin())
		if err != nil {
			return err
		}
		return addAdvice(f.publish(cmd.Context(), cmd.ErrOrStderr(), next))
	}
	return cmd
}

func (f *pubFlags) checkOneSource() error {
	given := 0
	for _, name := range []string{"message", "null-message", "file", "stdin-file", "stdin-line"} {
		if f.flagSet.Changed(name) {
			given++
		}
	}
	if given != 1 || len(f.messages) > 1 {
		return errors.New("want one of -m message, -n (empty message), -f file, -s (all of standard input) and -l (its lines)")
	}
	return nil
}

func (f *pubFlags) checkMessage() error {
	switch {
	case len(f.topics) == 0:
		return errors.New("-t is missing: want a topic")
	case len(f.topics) > 1:
		return errors.New("-t may be given once")
	case f.stdinLines && f.repeat != 1:
		return errors.New("--repeat cannot be combined with -l")
	case f.repeat == 0:
		return errors.New("--repeat 0: want at least 1")
	case !(f.repeatDelay >= 0 && f.repeatDelay <= math.MaxUint32): // also if it is no number
		return fmt.Errorf("--repeat-delay %v: want seconds, up to %d", f.repeatDelay, uint32(math.MaxUint32))
	case f.window == 0:
		return errors.New("-M 0: want at least 1")
	case f.messageExpiry > 0 && f.protocol() != packet.V5:
		return errors.New("--message-expiry needs MQTT 5")
	}
	return checkTopicName("-t", f.topics[0])
}

// checkTopicName returns an error if messages cannot be published to the topic that a flag names.
func checkTopicName(flag, name string) error {
	err := topic.ValidateName(name)
	if errors.Is(err, topic.ErrWildcard) {
		err = errors.New("a message cannot be published to a wildcard")
	}
	if err != nil {
		return fmt.Errorf("%s %q: %w", flag, name, err)
	}
	return nil
}

// source returns a function that returns the next payload at each call, and io.EOF at the end.
func (f *pubFlags) source(in io.Reader) (next func() ([]byte, error), err error) {
	payload := []byte(strings.Join(f.messages, "")) // there is one at most
	switch {
	case f.stdinLines:
		return lineSource(in), nil
	case f.stdinFile:
		if payload, err = io.ReadAll(io.LimitReader(in, maxPayloadBytes+1)); err == nil && len(payload) == 0 { // with -r it would delete a message
			err = errors.New("standard input is empty: use -n to publish an empty message")
		} else if len(payload) > maxPayloadBytes {
			err = errors.New("standard input is larger than 256 MiB, which is all that MQTT allows")
		}
	case f.file != "":
		payload, err = filewatch.ReadBytes(f.file, maxPayloadBytes)
	}
	if err != nil {
		return nil, fmt.Errorf("read message: %w", err)
	}
	left := f.repeat
	return func() ([]byte, error) {
		if left == 0 {
			return nil, io.EOF
		}
		left--
		return payload, nil
	}, nil
}

func lineSource(in io.Reader) func() ([]byte, error) {
	s := bufio.NewScanner(in)
	s.Buffer(nil, maxLineBytes)
	s.Split(scanLine)
	return func() ([]byte, error) {
		switch {
		case s.Scan():
			return bytes.Clone(s.Bytes()), nil
		case s.Err() != nil:
			return nil, fmt.Errorf("read standard input: %w", s.Err())
		}
		return nil, io.EOF
	}
}

// scanLine is bufio.ScanLines, but keeps a carriage return: the message may have it on purpose.
func scanLine(data []byte, atEOF bool) (size int, line []byte, err error) {
	line, _, found := bytes.Cut(data, []byte("\n"))
	switch {
	case found:
		return len(line) + 1, line, nil
	case atEOF && len(data) > 0:
		return len(data), data, nil
	}
	return 0, nil, nil
}

// qos2ExpirySeconds is how long the session of pub outlives a connection at QoS 2, so that the
// next connection can finish an exchange. DISCONNECT ends it.
const qos2ExpirySeconds = 300

// publish publishes all payloads that next returns.
func (f *pubFlags) publish(ctx context.Context, notes io.Writer, next func() ([]byte, error)) error {
	o, err := f.options(notes)
	if err != nil {
		return err
	}
	o.Window = int(f.window)
	if f.qos == 2 && !o.Connect.HasSessionExpiry {
		o.Connect.HasSessionExpiry, o.Connect.SessionExpiry = true, qos2ExpirySeconds
		o.Disconnect.HasSessionExpiry = true
	}
	o.Message = func(*packet.Publish) bool { return true } // a resumed session may have subscriptions
	var isAnswered atomic.Bool
	o.Answered = func(*packet.Publish, packet.Code) { isAnswered.Store(true) }
	hub := mqttclient.NewHub()
	defer hub.Close()
	c, err := mqttclient.Open(ctx, hub, o)
	if err != nil {
		return err
	}
	var watcher sync.WaitGroup
	defer watcher.Wait()
	if !f.quiet {
		watcher.Go(func() { noteLongWait(c, &isAnswered, notes) })
	}
	err = f.publishAll(ctx, c, next)
	return cmp.Or(err, c.Close())
}

// noteLongWait says once that messages have had no answer for a whole waitCheckInterval. It ends with c at the latest.
// isAnswered is set at each answer.
func noteLongWait(c *mqttclient.Client, isAnswered *atomic.Bool, notes io.Writer) {
	for wasWaiting := false; ; wasWaiting = c.Unanswered() > 0 {
		select {
		case <-time.After(waitCheckInterval):
		case <-c.Done():
			return
		}
		if !isAnswered.Swap(false) && wasWaiting {
			fmt.Fprintln(notes, `shoal: the broker has not acknowledged yet; if it has no room for the message, "shoal health" says why`)
			return
		}
	}
}

// input is a payload, or an error of the source.
type input struct {
	payload []byte
	err     error
}

func (f *pubFlags) publishAll(ctx context.Context, c *mqttclient.Client, next func() ([]byte, error)) error {
	// Somebody may type the lines: reading must not keep the command from ending.
	inputs := make(chan input)
	go func() {
		for {
			payload, err := next()
			select {
			case inputs <- input{payload, err}:
			case <-c.Done():
				return
			}
			if err != nil {
				return
			}
		}
	}()
	for first := true; ; first = false {
		var in input
		select {
		case in = <-inputs:
		case <-c.Done():
			return c.Err()
		case <-ctx.Done():
			return ctx.Err()
		}
		if in.err != nil || !f.stdinLines && !first {
			if err := withAnswerTimeout(ctx, c.Settle); err != nil {
				return err
			}
		}
		if errors.Is(in.err, io.EOF) {
			return nil
		}
		if in.err != nil {
			return in.err
		}
		if !first && f.repeatDelay > 0 {
			select {
			case <-time.After(time.Duration(f.repeatDelay * float64(time.Second))):
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		if err := withAnswerTimeout(ctx, func(ctx context.Context) error { return c.Publish(ctx, f.message(in.payload)) }); err != nil {
			return err
		}
	}
}

// withAnswerTimeout calls f with a limit for its time.
func withAnswerTimeout(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, answerTimeout, fmt.Errorf("publish: no answer within %v", answerTimeout))
	defer cancel()
	return f(ctx)
}

func (f *pubFlags) message(payload []byte) *packet.Publish {
	m := &packet.Publish{Topic: []byte(f.topics[0]), Payload: payload, QoS: packet.QoS(f.qos), Retain: f.retain}
	f.properties.addToMessage(m)
	if f.messageExpiry > 0 {
		m.HasExpiry, m.MessageExpiry = true, f.messageExpiry
	}
	return m
}
