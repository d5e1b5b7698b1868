package types

import (
	"errors"
	"strconv"

	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// TenantLimits are totals for a tenant in the whole cluster. 0 is no limit, and an answer leaves it out.
type TenantLimits struct {
	MaxConnections *uint64 `json:"max_connections,omitempty"`
	// PublishRate is in messages per second.
	PublishRate *float64 `json:"publish_rate,omitempty"`
	// PublishBytesRate is in bytes of topics and payloads per second.
	PublishBytesRate *uint64 `json:"publish_bytes_rate,omitempty"`
	// MaxSessions counts persistent sessions.
	MaxSessions         *uint64 `json:"max_sessions,omitempty"`
	MaxRetainedMessages *uint64 `json:"max_retained_messages,omitempty"`
	// MaxBacklogBytes bounds the queues of its persistent sessions together.
	MaxBacklogBytes *uint64 `json:"max_backlog_bytes,omitempty"`
}

// TenantLimitKey is one of the TenantLimits as flags, files and plans have it.
type TenantLimitKey struct {
	Key, Doc string
	// Text returns "" for no limit.
	Text func(*TenantLimits) string
	Set  func(l *TenantLimits, text string) error
}

// TenantLimitKeys has all TenantLimits.
var TenantLimitKeys = []TenantLimitKey{
	countKey("max-connections", "maximum connections", func(l *TenantLimits) **uint64 { return &l.MaxConnections }),
	limitKey("publish-rate", "messages published per second", func(l *TenantLimits) **float64 { return &l.PublishRate },
		value.Float, func(rate float64) string { return strconv.FormatFloat(rate, 'f', -1, 64) }),
	sizeKey("publish-bytes-rate", "bytes of topics and payloads published per second, such as 1MiB", func(l *TenantLimits) **uint64 { return &l.PublishBytesRate }),
	countKey("max-sessions", "maximum persistent sessions", func(l *TenantLimits) **uint64 { return &l.MaxSessions }),
	countKey("max-retained-messages", "maximum retained messages", func(l *TenantLimits) **uint64 { return &l.MaxRetainedMessages }),
	sizeKey("max-backlog-bytes", "maximum bytes in the queues of all persistent sessions, such as 10GiB", func(l *TenantLimits) **uint64 { return &l.MaxBacklogBytes }),
}

// MaxTenantLimit is the highest limit: JavaScript and float64 still hold it exactly.
const MaxTenantLimit = 1 << 53

// ErrTenantLimit is the error for a limit that is out of range.
var ErrTenantLimit = errors.New("want a number from 0 to 2^53; 0 is no limit")

func countKey(key, doc string, field func(*TenantLimits) **uint64) TenantLimitKey {
	return limitKey(key, doc, field, value.Int, func(n int64) string { return strconv.FormatInt(n, 10) })
}

func sizeKey(key, doc string, field func(*TenantLimits) **uint64) TenantLimitKey {
	return limitKey(key, doc, field, value.Size, value.SizeText)
}

func limitKey[T uint64 | float64, N int64 | float64](key, doc string, field func(*TenantLimits) **T, parse func(string) (N, error), format func(N) string) TenantLimitKey {
	return TenantLimitKey{
		Key: key, Doc: doc,
		Text: func(l *TenantLimits) string {
			if p := *field(l); p != nil && *p != 0 {
				return format(N(*p))
			}
			return ""
		},
		Set: func(l *TenantLimits, text string) error {
			n, err := parse(text)
			if err != nil {
				return value.Want(err, "a number, or 0 for no limit")
			}
			if n < 0 || n > MaxTenantLimit {
				return ErrTenantLimit
			}
			*field(l) = new(T(n))
			return nil
		},
	}
}
