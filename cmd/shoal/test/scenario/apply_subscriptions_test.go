package scenario_test

import (
	"slices"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestSessionAboveItsLimitReplacesSubscriptions: also if a history has come or gone since, which changes the sort of a subscription.
func TestSessionAboveItsLimitReplacesSubscriptions(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := startLimited(t, 1, "")
		apply := func(text string) { c.nodes[0].says("apply --prune --force " + c.file(text)) }
		apply("histories: [{name: gone, topics: [g], max-age: 1d}]")
		clients := map[string]*mqtttest.Client{
			"clean": c.client(packet.CodeSuccess, "ann", "clean"), "persistent": c.client(packet.CodeSuccess, "ann", "kept", persistent("kept")...),
		}
		expect := func(want packet.Code, filters ...string) {
			t.Helper()
			var list []packet.Subscription
			for _, filter := range filters {
				list = append(list, packet.Subscription{Filter: filter, QoS: 1})
			}
			for sort, client := range clients {
				if codes := client.SubscribeAll(list...); !slices.Equal(codes, slices.Repeat([]packet.Code{want}, len(list))) {
					t.Errorf("%s: %q get %v, want %v", sort, filters, codes, want)
				}
			}
		}
		filters := []string{"a", "b/#", "$share/s/c", "$stream/gone/g", "$stream/later/l"}
		expect(1, filters...)
		apply("histories: [{name: later, topics: [l], max-age: 1d}]\nlimits: {users: {ann: {client: {max-subscriptions: 2}}}}")
		expect(1, filters...)
		expect(packet.CodeQuotaExceeded, "d")
	})
}
