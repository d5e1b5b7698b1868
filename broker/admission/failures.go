package admission

import (
	"net/netip"
	"sync"
	"time"
)

// These limit the lines about failed logins in each failuresWindow.
const (
	failuresWindow = 10 * time.Second
	// maxLinesPerAddress is more than tools such as fail2ban need to ban an address.
	maxLinesPerAddress = 20
	// maxLinesPerNetwork is for an IPv6 /64, whose owner may use any number of addresses.
	maxLinesPerNetwork = 100
	// maxLinesTotal stays below the rate at which journald drops lines by default. Half of it is
	// reserved for the first priorityLinesPerAddress lines of each address, which is fail2ban's default
	// maxretry.
	maxLinesTotal           = 2000
	priorityLinesPerAddress = 5
)

// FailureThrottle limits the log lines about failed logins so that no address can hide those of
// others, and all together cannot fill the log. The zero value is ready to use. It is safe for
// concurrent use.
type FailureThrottle struct {
	mu            sync.Mutex
	windowStart   time.Time
	lines         int                  // lines logged since windowStart
	linesByPrefix map[netip.Prefix]int // lines since windowStart, by address and by network
	skipped       uint64
}

// Allow reports whether a failure from remote, an address with a port, may be logged now. All other
// forms of remote count as one address. others is how many lines were skipped since the last one.
func (t *FailureThrottle) Allow(remote string, now time.Time) (others uint64, ok bool) {
	from, _ := netip.ParseAddrPort(remote)
	ip := from.Addr().Unmap().WithZone("")
	address, network := netip.PrefixFrom(ip, ip.BitLen()), netip.PrefixFrom(ip, 64).Masked()
	t.mu.Lock()
	defer t.mu.Unlock()
	if since := now.Sub(t.windowStart); since < 0 || since >= failuresWindow {
		t.windowStart, t.lines, t.linesByPrefix = now, 0, make(map[netip.Prefix]int)
	}
	most := maxLinesPerAddress
	if t.lines >= maxLinesTotal/2 {
		most = priorityLinesPerAddress
	}
	if t.lines >= maxLinesTotal || t.linesByPrefix[address] >= most || ip.Is6() && t.linesByPrefix[network] >= maxLinesPerNetwork {
		t.skipped++
		return 0, false
	}
	t.lines++
	t.linesByPrefix[address]++
	if ip.Is6() {
		t.linesByPrefix[network]++
	}
	others, t.skipped = t.skipped, 0
	return others, true
}
