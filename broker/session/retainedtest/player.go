package retainedtest

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// defaultQueueLimit is more than any script publishes.
	defaultQueueLimit = 1000
	// defaultPublisher is the client that publishes unless a line names another.
	defaultPublisher = "other"
)

// player plays the events of one case. It also keeps the retained messages, as the cluster does.
type player struct {
	newSession func(queueLimit int) Session
	session    Session
	qos        uint32
	// retained has the retained messages by topic. They do not expire. readEarly, if not nil, stands in for it in the next page.
	retained, readEarly map[string]*shoalpb.Message
}

var verbs = map[string]func(*player, *args){
	"connect":     (*player).connect,
	"retain":      (*player).retain,
	"subscribe":   (*player).subscribe,
	"unsubscribe": func(p *player, a *args) { p.session.Unsubscribe(a.next()) },
	"publish":     (*player).publish,
	"page":        (*player).page,
	"read":        func(p *player, _ *args) { p.readEarly = maps.Clone(p.retained) },
	"sleep":       func(p *player, a *args) { p.session.Sleep(a.duration(a.next())) },
	"acknowledge": func(p *player, _ *args) { p.session.Acknowledge() },
}

// play plays one event, and returns the messages that it has brought, as a script writes them.
func (p *player) play(event string) (got []string, err error) {
	a := &args{words: strings.Fields(event)}
	verb := verbs[a.next()]
	if verb == nil {
		return nil, errors.New("unknown verb")
	}
	verb(p, a)
	if err := a.finish(); err != nil {
		return nil, err
	}
	for _, r := range p.session.TakeReceived() {
		line := r.Topic + "=" + r.Value
		if uint32(r.QoS) != p.qos {
			line += fmt.Sprint(" qos=", r.QoS)
		}
		if r.Retain {
			line += " retain"
		}
		got = append(got, line)
	}
	return got, nil
}

func (p *player) connect(a *args) {
	p.qos, p.retained = a.number("qos", p.qos), map[string]*shoalpb.Message{}
	p.session = p.newSession(int(a.number("queue", defaultQueueLimit)))
}

func (p *player) retain(a *args) {
	for len(a.words) > 0 {
		name, value := a.message()
		p.retained[name] = &shoalpb.Message{Topic: name, Payload: value, Qos: p.qos, Retain: true, Publisher: defaultPublisher}
	}
}

func (p *player) subscribe(a *args) {
	var subs []*shoalpb.Subscription
	for part := range strings.SplitSeq(strings.Join(a.words, " "), ",") {
		one := &args{words: strings.Fields(part)}
		subs = append(subs, &shoalpb.Subscription{
			Filter: one.next(), Qos: one.number("qos", p.qos), RetainHandling: one.number("retain-handling", 0),
			NoLocal: one.flag("no-local"), RetainAsPublished: one.flag("retain-as-published"),
		})
		a.fail(one.finish())
	}
	if a.words = nil; a.err == nil {
		p.session.Subscribe(subs)
	}
}

func (p *player) publish(a *args) {
	name, value := a.message()
	m := &shoalpb.Message{
		Topic: name, Payload: value, Qos: a.number("qos", p.qos), Retain: a.flag("retain"), Publisher: cmp.Or(a.option("from"), defaultPublisher),
	}
	if expiry := a.option("expiry"); expiry != "" {
		m.ExpiryMs = new(uint64(a.duration(expiry).Milliseconds()))
	}
	switch {
	case m.Retain && len(value) == 0:
		delete(p.retained, name)
	case m.Retain:
		p.retained[name] = shoalpb.Clone(m)
	}
	p.session.Publish(m)
}

func (p *player) page(a *args) {
	want, limit := a.next(), int(a.number("max", math.MaxInt32))
	filter, after, ok := p.session.Request()
	if !ok || filter != want {
		a.fail(fmt.Errorf("the session has not asked for this page (its request: %q)", filter))
		return
	}
	from := p.retained
	if p.readEarly != nil {
		from, p.readEarly = p.readEarly, nil
	}
	var page []*shoalpb.Message
	for _, name := range slices.SortedFunc(maps.Keys(from), topic.CompareNames) {
		if topic.MatchOne(filter, name) && (after == "" || topic.CompareNames(name, after) > 0) {
			page = append(page, shoalpb.Clone(from[name]))
		}
	}
	p.session.Answer(page[:min(limit, len(page))], len(page) <= limit)
}

// args are the words of an event that are not used yet, and the first mistake in the others.
type args struct {
	words []string
	err   error
}

func (a *args) fail(err error) { a.err = cmp.Or(a.err, err) }

// finish returns the first mistake. A word that is left over is one, so that a misspelled option cannot weaken a script.
func (a *args) finish() error {
	if len(a.words) > 0 {
		a.fail(fmt.Errorf("unknown word %q", a.words[0]))
	}
	return a.err
}

func (a *args) next() (word string) {
	if len(a.words) == 0 {
		a.fail(errors.New("a word is missing"))
		return ""
	}
	word, a.words = a.words[0], a.words[1:]
	return word
}

func (a *args) message() (name string, value []byte) {
	name, text, ok := strings.Cut(a.next(), "=")
	if !ok {
		a.fail(fmt.Errorf("%q is not TOPIC=VALUE", name))
	}
	return name, []byte(text)
}

func (a *args) flag(name string) bool {
	i := slices.Index(a.words, name)
	if i >= 0 {
		a.words = slices.Delete(a.words, i, i+1)
	}
	return i >= 0
}

// option returns the value of key=VALUE, or "" if there is none.
func (a *args) option(key string) string {
	for _, word := range a.words {
		if value, ok := strings.CutPrefix(word, key+"="); ok && value != "" {
			a.flag(word)
			return value
		}
	}
	return ""
}

func (a *args) number(key string, otherwise uint32) uint32 {
	text := a.option(key)
	if text == "" {
		return otherwise
	}
	n, err := strconv.ParseUint(text, 10, 32)
	a.fail(err)
	return uint32(n)
}

func (a *args) duration(text string) time.Duration {
	d, err := time.ParseDuration(text)
	a.fail(err)
	return d
}
