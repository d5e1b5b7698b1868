package webhook

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// InfluxDB answers a wrong URL with 400, as it does a bad line. A request without lines tells the two apart.

var (
	// aboutEmptyBody matches how servers object to a request without lines, after they have accepted its URL.
	aboutEmptyBody = lazyregexp.New(`(?i)empty|requires points|no (data|points|lines)`)
	// aboutParameter matches the name of a parameter, but not in a URL or a host name that the answer quotes.
	aboutParameter = lazyregexp.New(`(?:^|[^\w.])(org|bucket|db|database|precision|consistency|rp)(?:$|[^\w=])`)
	// invalidRequest matches any such answer of InfluxDB 2.
	invalidRequest = lazyregexp.New(`^\{\s*"code":\s*"invalid"`)
)

// probe posts no lines. That changes nothing, and shows a wrong token or URL.
func (e *endpoint) probe(ctx context.Context, cl *client) error {
	headers, body := e.format.request(nil)
	err := cl.post(ctx, "check", headers, body, nil)
	r, isRefusal := errors.AsType[*refusal](err)
	if !isRefusal {
		return err
	}
	switch parameter := aboutParameter.FindSubmatch(r.body); {
	case aboutEmptyBody.Match(r.body):
	case parameter != nil:
		return fmt.Errorf("%w; correct the URL: its parameter %s is missing or wrong", err, parameter[1])
	case invalidRequest.Match(r.body):
		return fmt.Errorf("%w; correct the URL", err)
	}
	if len(r.body) > 0 && e.config.Codes.Lookup(r.status) == target.Unlisted {
		cl.emptyAnswer.Store(&r.body)
	}
	return nil
}

// refusesAll reports whether a refusal is the one that a request without lines has got, so that no line is to blame.
func (cl *client) refusesAll(r *refusal) bool {
	answer := cl.emptyAnswer.Load()
	return answer != nil && !cl.hasDelivered.Load() && bytes.Equal(*answer, r.body)
}
