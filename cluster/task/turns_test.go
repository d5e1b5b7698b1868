package task

import (
	"testing"
	"time"
)

func TestNodesTakeTurns(t *testing.T) {
	const interval = 1500 * time.Millisecond
	began := time.Unix(1000, 0).Truncate(interval)
	for position := range 3 {
		for since := time.Duration(0); since < 2*interval; since += time.Millisecond {
			wait := UntilTurn(began.Add(since), interval, func() (int, int) { return position, 3 })
			if (since+wait)%interval != time.Duration(position)*interval/3 || wait < interval/8 || wait >= interval*9/8 {
				t.Fatalf("after %v, node %d waits for %v", since, position, wait)
			}
		}
	}
}
