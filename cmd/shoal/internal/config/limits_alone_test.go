package config

import (
	"strings"
	"testing"
)

// FuzzUserLimitsText: limits that are accepted have one line that stands for them, and gives the same limits again.
func FuzzUserLimitsText(f *testing.F) {
	for _, text := range []string{
		"", "{}", "publish-rate: 0.5", "publish-rate: .nan", "publish-rate: .inf", "max-sessions: -1", "client: 5", "publish-bytes-rate: 1.5KiB",
		"max-connections: 2\nclient:\n  queue-overflow: Drop_Oldest\n  on-excess: PAUSE\n  max-session-expiry: 90d\n  max-queued-bytes: 1000001\n  no-topic-aliases: yes\n" +
			"  max-queued-messages: 100000000\n  request-rate: 1e9\n  max-keep-alive: 1500ms\n",
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		l, err := ParseUserLimits("limits", text)
		if err != nil {
			return
		}
		line := l.Text()
		if again, err := ParseUserLimits("limits", line); err != nil || again != l || strings.Contains(line, "\n") {
			t.Fatalf("%+v becomes %q, and then %+v, %v", l, line, again, err)
		}
	})
}
