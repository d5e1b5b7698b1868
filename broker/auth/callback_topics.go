package auth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/topic"
)

// TopicsConfig configures the requests about topics. URL, Method and Body are as in CallbackConfig.
type TopicsConfig struct {
	URL, Method string
	Body        map[string]string
	// HeadersFile, if not empty, replaces that of the logins.
	HeadersFile string
	// Cache is how long an answer is valid: 1 minute. Grace is how much longer an "allow" is while the back end fails: 1 hour.
	Cache, Grace time.Duration
}

// topicsBackEnd is the access.TopicService of a Callback.
type topicsBackEnd struct {
	*backEnd
	cache, grace time.Duration
	firsts       sync.Map // has the lanes whose first request is in progress
	answered     answeredRequests
}

const attributePrefix = "${client_attrs."

// topicPlaceholders are those of a request about a topic, besides the attributes. The password is not kept after the login.
var topicPlaceholders = append(slices.DeleteFunc(slices.Clone(loginPlaceholders), func(name string) bool { return name == "${password}" }),
	"${action}", "${topic}", "${qos}", "${retain}", attributePrefix+"NAME}")

func newTopicsBackEnd(c *CallbackConfig) (*topicsBackEnd, error) {
	t := *c.Topics
	setDefault(&t.Cache, time.Minute)
	setDefault(&t.Grace, time.Hour)
	via := c.Client
	via.HeadersFile = cmp.Or(t.HeadersFile, via.HeadersFile)
	// 401 is no denial: it means that the node's own secret is wrong, and would drop the messages of all clients.
	b, err := newBackEnd(c, "topics", via, requestTemplate{url: t.URL, method: t.Method, body: t.Body}, topicPlaceholders, http.StatusForbidden)
	if err != nil {
		return nil, err
	}
	if !b.template.hasDefaultFields && !slices.Contains(b.template.placeholders(), "${topic}") {
		return nil, errors.New("the request has no ${topic}, so the back end could not know what it is asked; add it to body or url")
	}
	return &topicsBackEnd{backEnd: b, cache: t.Cache, grace: t.Grace}, nil
}

// TopicTimes is part of access.TopicService.
func (b *topicsBackEnd) TopicTimes() (valid, grace time.Duration) { return b.cache, b.grace }

// AskTopic is part of access.TopicService. Clients take turns, because many may have one address. All refreshes together count
// as one client.
func (b *topicsBackEnd) AskTopic(ctx context.Context, c *access.Client, q access.TopicQuestion, isRefresh bool) (access.TopicAnswer, error) {
	if answer := grantedAnswer(c.Identity.Grants, q); answer != "" {
		return answer, nil
	}
	values := placeholderValues(&access.Credentials{ClientID: c.ID, Username: c.Identity.Username, Peer: c.Peer})
	values["${action}"], values["${topic}"] = "publish", q.Topic
	values["${qos}"], values["${retain}"] = strconv.Itoa(int(q.QoS)), strconv.FormatBool(q.Retain)
	if q.Subscribe {
		values["${action}"] = "subscribe"
	}
	for name, value := range c.Identity.Claims {
		values[attributePrefix+name+"}"] = value
	}
	fields := map[string]any{}
	for _, name := range []string{"clientid", "username", "peerhost", "action", "topic", "qos", "retain"} {
		fields[name] = values["${"+name+"}"]
	}
	request, err := b.template.fill(values, fields)
	if err != nil {
		return "", fmt.Errorf("http: %w", err)
	}
	from := asker{client: c.ID, user: c.Identity.Username, lane: c.ID}
	if isRefresh {
		from.lane = ""
	}
	if _, from.isFurther = b.firsts.LoadOrStore(from.lane, true); !from.isFurther {
		defer b.firsts.Delete(from.lane)
	}
	ctx, cancel := context.WithTimeout(ctx, maxTopicWait+b.timeout)
	defer cancel()
	var result access.TopicAnswer
	err = b.ask(ctx, from, func() (err error) {
		result, err = b.exchange(ctx, q, request)
		return err
	})
	return result, err
}

// unknownStatuses are those with which a back end says that it knows nothing of a topic. For EMQX they mean "no match".
var unknownStatuses = []int{http.StatusBadRequest, http.StatusNotFound, http.StatusGone, http.StatusUnprocessableEntity}

// unknownChecks is how often a question with one of unknownStatuses is repeated, and as often another one.
const unknownChecks = 10

// exchange sends a question. A wrong URL, or a proxy that has lost its route, has unknownStatuses for all questions, and one bad
// replica for some. That must deny nothing. So such a status counts only if it keeps coming while another question is always
// answered. Their order is random, so that no load balancer follows it.
func (b *topicsBackEnd) exchange(ctx context.Context, q access.TopicQuestion, request *callbackRequest) (access.TopicAnswer, error) {
	answer, status, err := b.answer(ctx, q.Topic, request)
	if !slices.Contains(unknownStatuses, status) {
		return answer, err
	}
	other, found := b.findAnswered(ctx)
	if !found {
		return "", err
	}
	for _, turn := range rand.Perm(2 * unknownChecks) {
		if turn < unknownChecks {
			if _, _, failed := b.answer(ctx, other.topic, other.request); failed != nil {
				return "", err
			}
		} else if answer, status, err = b.answer(ctx, q.Topic, request); !slices.Contains(unknownStatuses, status) {
			return answer, err
		}
	}
	if q.Subscribe {
		return access.TopicAnswer(strconv.Itoa(status)), nil
	}
	return "", fmt.Errorf("%w: %w", access.ErrUnknownTopic, err)
}

// answer sends one request about a topic. The status is 0 without a response.
func (b *topicsBackEnd) answer(ctx context.Context, about string, request *callbackRequest) (_ access.TopicAnswer, status int, err error) {
	var word string
	r, err := b.send(ctx, request)
	if err == nil {
		word, err = r.result()
	}
	if ctx.Err() == nil {
		b.answered.record(answeredRequest{about, request}, err == nil)
	}
	if r.status == http.StatusForbidden {
		word = strconv.Itoa(r.status)
	}
	return access.TopicAnswer(word), r.status, err
}

// findAnswered repeats the latest requests that have got an answer, until one gets an answer again.
func (b *topicsBackEnd) findAnswered(ctx context.Context) (_ answeredRequest, found bool) {
	for _, a := range slices.Backward(b.answered.list()) {
		if _, status, err := b.answer(ctx, a.topic, a.request); !slices.Contains(unknownStatuses, status) {
			return a, err == nil
		}
	}
	return answeredRequest{}, false
}

// answeredRequests has the latest requests that got an answer, one for each topic. It is safe for concurrent use.
type answeredRequests struct {
	mu     sync.Mutex
	latest []answeredRequest // the newest is last
}

type answeredRequest struct {
	topic   string
	request *callbackRequest
}

func (l *answeredRequests) record(r answeredRequest, isAnswered bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.latest = slices.DeleteFunc(l.latest, func(a answeredRequest) bool { return a.topic == r.topic }); isAnswered {
		l.latest = append(slices.Delete(l.latest, 0, len(l.latest)/maxAnsweredRequests), r)
	}
}

func (l *answeredRequests) list() []answeredRequest {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.latest)
}

// grantedAnswer returns what the acl of the client's login says about all topics of a question, or "" if it leaves some open.
func grantedAnswer(grants []access.Grant, q access.TopicQuestion) access.TopicAnswer {
	i := slices.IndexFunc(grants, func(g access.Grant) bool {
		hasAction := g.Subscribe && q.Subscribe || g.Publish && !q.Subscribe && (g.Retain == nil || *g.Retain == q.Retain)
		return hasAction && (g.QoS == 0 || g.QoS&(1<<q.QoS) != 0) && (g.Filter == q.Topic || !g.Exact && topic.Covers(g.Filter, q.Topic))
	})
	switch {
	case i < 0:
		return ""
	case grants[i].Deny:
		return "deny, in the acl of the login"
	}
	return access.TopicAllowed
}
