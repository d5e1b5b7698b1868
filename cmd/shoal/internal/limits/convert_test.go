//test:package slow

package limits

import (
	"reflect"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestOfClient: each limit reaches the broker, or OfClient panics.
func TestOfClient(t *testing.T) {
	got := OfClient(&config.ClientLimits{
		PublishBytesRate: 5, OnExcess: "disconnect", MaxKeepAlive: config.Duration(time.Minute), MaxTopicLevels: 3, MaxQueuedBytes: 7,
	}, nil)
	want := admission.Limits{
		PublishBytesRate: 5, Disconnect: true, MaxKeepAlive: time.Minute, MaxTopicLevels: 3, MaxQueuedBytes: 7,
		Queue: &shoalpb.QueueLimits{Bytes: 7},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
}
