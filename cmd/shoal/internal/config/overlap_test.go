package config

import "testing"

func TestOverlap(t *testing.T) {
	for _, tc := range []struct {
		a, b string
		want bool
	}{
		{"0.0.0.0:1", "127.0.0.1:1", true},
		{"0.0.0.0:1", "127.0.0.1:2", false},
		{"0.0.0.0:1", "[::1]:1", false}, // other addresses: both can listen
		{"0.0.0.0:1", "[fe80::1%eth0]:1", false},
		{"0.0.0.0:1", "[::]:1", true},
		{"0.0.0.0:1", ":1", true},
		{"[::]:1", "127.0.0.1:1", true},
		{":1", "[::1]:1", true},
		{"localhost:1", "127.0.0.1:1", true},
		{"0.0.0.0:1", "localhost:1", true},
	} {
		if addrsOverlap(tc.a, tc.b) != tc.want || addrsOverlap(tc.b, tc.a) != tc.want {
			t.Errorf("%s and %s: want %t", tc.a, tc.b, tc.want)
		}
	}
}
