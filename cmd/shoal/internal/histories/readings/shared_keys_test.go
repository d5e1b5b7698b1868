package readings

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestKeysOfAllHistoriesApply: the old history answers for a topic, with the keys of a young one, but only for the topics of that.
func TestKeysOfAllHistoriesApply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const last = `p/gw {"d":"b","temp":60}`
		old := historyOf("old", "#", `p/gw {"d":"a","temp":95} 1h`, `q {"d":"x","temp":1} 1h`, last)
		young := historyOf("young", "p/#", last)
		q := Query{Limits: upTo80("temp"), Fields: []string{"temp"}}
		expect(t, list(t, q, young, old), "p/gw temp=60, q temp=1 +0")

		young.keys = &shoalpb.HistoryKeys{Device: []string{"d"}}
		const byDevice = "p/gw#a temp=95!, p/gw#b temp=60, q temp=1 +0"
		expect(t, list(t, q, young, old), byDevice)
		read := old.read
		if a, err := (testCluster{old}).Ask(t.Context(), "old", Part{Query: Query{Limit: 9}}); err != nil || a.Topics != 3 || old.read != read {
			t.Errorf("a question without the keys of others has made a new index: %s, %v", text(a.List), err)
		}

		for _, c := range []struct {
			keys *shoalpb.HistoryKeys
			want string
		}{
			{&shoalpb.HistoryKeys{Time: []string{"ts"}}, "[]"},
			{&shoalpb.HistoryKeys{ForTopics: []*shoalpb.TopicKeys{{Filter: "p/gw", Device: []string{"d"}}, {Filter: "q", Device: []string{"e"}}}}, "[]"},
			{&shoalpb.HistoryKeys{Device: []string{"id"}}, `[two histories disagree about "p/gw": old has device id, and young has device d;`},
		} {
			old.keys = c.keys
			time.Sleep(time.Second)
			l := list(t, q, young, old)
			if !strings.HasPrefix(fmt.Sprint(l.Problems), c.want) || l.IsComplete() && text(l) != byDevice {
				t.Errorf("%v: %s, %q", c.keys, text(l), l.Problems)
			}
		}
		if l := list(t, Query{Filter: "q"}, young, old); !l.IsComplete() {
			t.Errorf("a disagreement about another topic is reported: %q", l.Problems)
		}
	})
}
