package report

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestAsk: the program of any node answers, and an operator learns why one does not.
func TestAsk(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		for _, tc := range []struct {
			name           string
			node, question string
			old, silent    bool
			answer, err    string
		}{
			{"this node", "a", "time", false, false, "now, please", ""},
			{"this node does not know it", "a", "weather", false, false, "", ErrUnknownQuestion.Error()},
			{"another node", "b", "time", false, false, "now, please", ""},
			{"an old node", "b", "time", true, false, "", "node b " + ErrTooOld.Error()},
			{"a silent node", "b", "time", false, true, "", "node b does not answer"},
			{"no node", "x", "time", false, false, "", `node "x": ` + ErrNoNode.Error()},
		} {
			x.b.set(tc.old, tc.silent)
			answer, err := x.questions.Ask(t.Context(), tc.node, tc.question, []byte("please"))
			if string(answer) != tc.answer || err == nil && tc.err != "" || err != nil && err.Error() != tc.err {
				t.Errorf("%s: %q, %v; want %q, %s", tc.name, answer, err, tc.answer, tc.err)
			}
		}
	})
}

// TestAskAll: a node that is down or silent is left out. One that is too old makes the answer
// incomplete, and that is an error.
func TestAskAll(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		x.Answer("c", &neighbour{}) // it is down, and an answer may come from a process that is long dead
		for _, tc := range []struct {
			old, silent bool
			want        string
			err         error
		}{{false, false, "map[a:now,  b:now, ]", nil}, {false, true, "map[a:now, ]", nil}, {true, false, "map[a:now, ]", ErrTooOld}} {
			x.b.set(tc.old, tc.silent)
			answers, err := x.questions.AskAll(t.Context(), "time", nil)
			got := map[string]string{}
			for node, answer := range answers {
				got[node] = string(answer)
			}
			if text := fmt.Sprint(got); strings.TrimSpace(text) != tc.want || !errors.Is(err, tc.err) {
				t.Errorf("old %t, silent %t: %s, %v", tc.old, tc.silent, text, err)
			}
		}
	})
}
