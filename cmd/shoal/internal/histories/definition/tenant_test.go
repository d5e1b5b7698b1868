package definition

import (
	"reflect"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

var acme = &topic.Namespace{Tenant: "acme", Mountpoint: "sites/acme/"}

func TestOwnFilters(t *testing.T) {
	for filter, want := range map[string]string{
		"#": "#", "sites/#": "#", "+/+/#": "#", "sites/+/ovens/+": "ovens/+", "sites/acme/+": "+",
		"sites/acme": "", "sites/acme/": "", "sites/acme/$x": "", "sites/beta/#": "", "+/+": "", "+/acme/$SYS/#": "",
		"$tenant/#": "$+/#", "$tenant/+/$aws/#": "$aws/#", "$tenant/acme/+/clients/#": "$+/clients/#", "$tenant/beta/#": "", "$tenant/acme/x": "", "$SYS/#": "",
	} {
		if got := strings.Join(ownFilters(filter, acme), " "); got != want {
			t.Errorf("%s is %q in the tenant, want %q", filter, got, want)
		}
	}
}

func TestInTenantHasOnlyItsOwnSettings(t *testing.T) {
	all := History{Name: "all", Topics: []string{"sites/+/ovens/#", "sites/beta/#"}, MaxBytes: 1 << 20, Keys: Keys{ForTopics: []TopicKeys{
		{Filter: "sites/+/ovens/#", Device: []string{"id"}, Time: []string{"ts"}},
		{Filter: "sites/acme/ovens/#", Device: []string{"serial"}},
		{Filter: "sites/beta/#", Device: []string{"secret"}},
	}}}
	got := Of(InTenant(&shoalpb.HistoryInfo{State: &shoalpb.HistoryState{Definition: all.Row()}}, acme).State.Definition)
	want := History{Name: "all", Topics: []string{"ovens/#"}, Keys: Keys{ForTopics: []TopicKeys{{Filter: "ovens/#", Device: []string{"serial"}, Time: []string{"ts"}}}}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestAnyReservedLevel(t *testing.T) {
	for name, want := range map[string]bool{"$aws/a/b": true, "$SYS/a": true, "$aws/b": false, "aws/a": false} {
		if got := Matches("$+/a/#", name); got != want {
			t.Errorf("$+/a/# matches %s: %t", name, got)
		}
	}
	for filter, want := range map[string]bool{"$aws/#": true, "$+/+/b": true, "$+/b": false, "#": false, "+/a": false} {
		if Intersects("$+/a/#", filter) != want || Intersects(filter, "$+/a/#") != want {
			t.Errorf("$+/a/# intersects %s: want %t", filter, want)
		}
	}
}
