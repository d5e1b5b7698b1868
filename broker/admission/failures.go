package admission

import (
	"net/netip"
	"sync"
	"time"
)

// These limit the lines about failed logins in each failuresWindow.
const (
	failuresWindow = 10 * time.Second
	// failuresOfAddress is more than tools such as fail2ban need to ban an address.
	failuresOfAddress = 20
	// failuresOfNetwork is for an IPv6 /64, whose owner may use any number of addresses.
	failuresOfNetwork = 100
	// failuresInAll stays below the rate at which journald drops lines by default. Half of it is kept
	// for the firstFailures of each address, which are fail2ban's default maxretry.
	failuresInAll = 2000
	firstFailures = 5
)

// FailureThrottle limits the log lines about failed logins so that no address can hide those of
// others, and all together cannot fill the log. The zero value is ready to use. It is safe for
// concurrent use.
type FailureThrottle struct {
	mu      sync.Mutex
	begun   time.Time
	lines   int                  // since begun
	of      map[netip.Prefix]int // lines since begun, by address and by network
	skipped uint64
}

// Allow reports whether a failure from remote, an address with a port, may be logged now. All other
// forms of remote count as one address. others is how many lines were skipped since the last one.
func (t *FailureThrottle) Allow(remote string, now time.Time) (others uint64, ok bool) {
	from, _ := netip.ParseAddrPort(remote)
	ip := from.Addr().Unmap().WithZone("")
	address, network := netip.PrefixFrom(ip, ip.BitLen()), netip.PrefixFrom(ip, 64).Masked()
	t.mu.Lock()
	defer t.mu.Unlock()
	if since := now.Sub(t.begun); since < 0 || since >= failuresWindow {
		t.begun, t.lines, t.of = now, 0, make(map[netip.Prefix]int)
	}
	most := failuresOfAddress
	if t.lines >= failuresInAll/2 {
		most = firstFailures
	}
	if t.lines >= failuresInAll || t.of[address] >= most || ip.Is6() && t.of[network] >= failuresOfNetwork {
		t.skipped++
		return 0, false
	}
	t.lines++
	t.of[address]++
	if ip.Is6() {
		t.of[network]++
	}
	others, t.skipped = t.skipped, 0
	return others, true
}
