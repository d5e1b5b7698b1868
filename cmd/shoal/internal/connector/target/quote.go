package target

import "errors"

// quoted is an error with words that its text leaves out.
type quoted struct {
	error
	quote string
}

func (q quoted) Unwrap() error { return q.error }

// WithQuote adds words to an error that may repeat a message or a request, such as the body of an answer. The
// error's text stays the same, because it appears in the status, which those may read who must not read messages.
func WithQuote(err error, quote string) error {
	if quote == "" {
		return err
	}
	return quoted{err, quote}
}

// FullText returns the text of an error with its quote. It is for the log, config check, and the reason of a Rejection.
func FullText(err error) string {
	if q, ok := errors.AsType[quoted](err); ok {
		return err.Error() + ": " + q.quote
	}
	return err.Error()
}
