//go:build !linux || portable

package pubsub

import "time"

func sleep(d time.Duration) { time.Sleep(d) }
