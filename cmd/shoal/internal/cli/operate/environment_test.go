package operate

import "testing"

// TestPlace: one environment can have the address of a node that runs here, and that of a cluster
// for the commands.
func TestPlace(t *testing.T) {
	for _, tc := range []struct {
		name string
		env  map[string]string
		want apiLocation
	}{
		{"nothing", nil, apiLocation{addr: "127.0.0.1:18083", addrVariable: "SHOAL_HTTP_ADDR"}},
		{"a cluster, and a node here", map[string]string{
			"SHOAL_API_ADDR": "https://far:18083", "SHOAL_API_CA": "ca", "SHOAL_API_TOKEN_FILE": "mine", "SHOAL_HTTP_ADDR": ":18083", "SHOAL_HTTP_TOKEN_FILE": "tokens",
		}, apiLocation{"https://far:18083", "ca", "mine", "SHOAL_API_ADDR"}},
		{"the token of a node is for this node", map[string]string{"SHOAL_API_ADDR": "far:18083", "SHOAL_HTTP_TOKEN_FILE": "tokens"}, apiLocation{addr: "far:18083", addrVariable: "SHOAL_API_ADDR"}},
		{"a node here", map[string]string{"SHOAL_HTTP_ADDR": "0.0.0.0:99", "SHOAL_HTTP_TOKEN_FILE": "tokens"}, apiLocation{addr: "127.0.0.1:99", tokenFile: "tokens", addrVariable: "SHOAL_HTTP_ADDR"}},
		{"any address", map[string]string{"SHOAL_HTTP_ADDR": ":99"}, apiLocation{addr: "127.0.0.1:99", addrVariable: "SHOAL_HTTP_ADDR"}},
		{"any address of IPv6", map[string]string{"SHOAL_HTTP_ADDR": "[::]:99"}, apiLocation{addr: "[::1]:99", addrVariable: "SHOAL_HTTP_ADDR"}},
		{"one address", map[string]string{"SHOAL_HTTP_ADDR": "10.0.0.1:99"}, apiLocation{addr: "10.0.0.1:99", addrVariable: "SHOAL_HTTP_ADDR"}},
		{"none", map[string]string{"SHOAL_HTTP_ADDR": "off"}, apiLocation{addr: "127.0.0.1:18083", addrVariable: "SHOAL_HTTP_ADDR"}},
	} {
		if got := locationFromEnv(func(name string) string { return tc.env[name] }); got != tc.want {
			t.Errorf("%s: %+v, want %+v", tc.name, got, tc.want)
		}
	}
}

// TestAddressOfNode: who confuses the two variables is told which is which.
func TestAddressOfNode(t *testing.T) {
	cmd := topCommand()
	a := &apiClient{apiLocation: locationFromEnv(func(name string) string { return map[string]string{"SHOAL_HTTP_ADDR": "https://far:18083"}[name] }), cmd: cmd}
	const want = `SHOAL_HTTP_ADDR "https://far:18083": want host:port, the address at which a node listens; to choose the node that commands ask, set SHOAL_API_ADDR`
	if _, _, err := a.target(); err == nil || err.Error() != want {
		t.Errorf("%v, want %s", err, want)
	}
	if err := cmd.Flags().Set("http-addr", "https://far:18083"); err != nil {
		t.Fatal(err)
	}
	if base, _, err := a.target(); err != nil || base != "https://far:18083" {
		t.Errorf("the flag: %s, %v", base, err)
	}
}
