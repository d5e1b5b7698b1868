package nodecmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/plant"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/mqttclient"
)

// demoRules are the rules of the demo's groups. Each list ends with a denial, because clients without a
// login may do everything.
var demoRules = map[string][]types.Rule{
	"presses": {
		{Allow: []string{"publish"}, Topics: []string{"plant/+/%u/#"}},
		{Deny: []string{"publish", "subscribe"}, Topics: []string{"#"}},
	},
	"readers": {
		{Allow: []string{"subscribe"}, Topics: []string{"plant/#", "$history/plant/#"}},
		{Deny: []string{"publish", "subscribe"}, Topics: []string{"#"}},
	},
}

// demoView has a row for each press. Its threshold is above all normal temperatures, and below the one at which a press
// stops. The state says what the topic "alarm" says.
var demoView = url.Values{
	"filter": {"plant/#"}, "group_level": {"3"}, "exclude": {"plant/+/+/alarm"},
	"fields": {`["state.state","data.temp","data.pressure","data.vibration","data.motor.rpm"]`},
	"units":  {`{"data.temp":"°C","data.pressure":"bar","data.vibration":"mm/s","data.motor.power":"kW"}`},
	"limits": {`{"data.temp":{"max":75}}`}, "window": {"1m"},
}.Encode()

// runDemo runs the simulated sensors until ctx ends. It first waits for all nodes, so that each gets
// some of the clients.
func runDemo(ctx context.Context, nodes []*devNode, c *config.Config, output *lineWriter) {
	broker := mqttclient.Options{Dialer: mqttclient.Dialer{Network: "tcp"}, Connect: packet.Connect{Version: packet.V5, RequestProblemInfo: true}}
	for _, n := range nodes {
		if !n.waitUntilReady(ctx) {
			return
		}
		broker.Servers = append(broker.Servers, n.mqtt)
	}
	api := demoAPI{addr: nodes[0].http, tokenFile: c.HTTPTokenFile}
	if err := api.addHistory(ctx); err != nil && ctx.Err() == nil {
		output.printf("demo    charts will begin empty: add a history: %s\n", cli.Plain(err))
	}
	var passwords map[string]string
	if config.UsesClusterUsers(c.Authentication) {
		var err error
		if passwords, err = api.addUsers(ctx, c.ACLFile != "" || c.ACLRules != ""); err != nil && ctx.Err() == nil {
			output.printf("demo    the sensors will not log in: add users and rules: %s\n", cli.Plain(err))
		}
	}
	output.printf("demo    %d presses publish to plant/#; watch them at http://%s/console/\n", plant.Presses, nodes[0].http)
	plant.Run(ctx, plant.Config{Broker: broker, Passwords: passwords, Step: time.Second, Failed: func(client string, err error) {
		output.printf("demo    %s: %s; trying again\n", client, cli.Plain(err))
	}})
}

// demoAPI prepares the cluster for the demo. Its data directory may be that of an earlier run.
type demoAPI struct{ addr, tokenFile string }

var errExists = errors.New("it exists")

// addHistory keeps a day. The size has room for two, and shoal health would note a longer age.
func (a demoAPI) addHistory(ctx context.Context) error {
	const definition = `{"name": "plant", "topics": ["plant/#"], "max_age_seconds": 86400, "max_bytes": 268435456}`
	if err := a.call(ctx, http.MethodPost, "histories", json.RawMessage(definition), nil); !errors.Is(err, errExists) {
		return err
	}
	return nil
}

// addUsers gives each client of the plant a user in its group, and returns their secrets by name. It keeps
// the rules that the cluster has.
func (a demoAPI) addUsers(ctx context.Context, hasRuleFile bool) (map[string]string, error) {
	var groups struct{ Items []types.Group }
	var common types.RuleList
	if err := errors.Join(a.call(ctx, http.MethodGet, "groups", nil, &groups), a.call(ctx, http.MethodGet, "rules", nil, &common)); err != nil {
		return nil, err
	}
	// Without a default, the first rule that allows a topic would lock out all other clients.
	if isNew := len(groups.Items) == 0 && len(common.Rules) == 0 && common.Default == ""; isNew && !hasRuleFile {
		if err := a.call(ctx, http.MethodPost, "rules", types.RulesChange{Default: "allow"}, nil); err != nil {
			return nil, err
		}
	}
	secrets := map[string]string{}
	for group, names := range map[string][]string{"presses": plant.PressNames(), "readers": plant.ReaderNames()} {
		if !slices.ContainsFunc(groups.Items, func(g types.Group) bool { return g.Name == group }) {
			if err := a.call(ctx, http.MethodPost, "rules", types.RulesChange{Group: group, Rules: demoRules[group]}, nil); err != nil {
				return nil, err
			}
		}
		for _, name := range names {
			var r types.UserResult
			err := a.call(ctx, http.MethodPost, "users", types.NewUser{Name: name, Groups: []string{group}}, &r)
			if errors.Is(err, errExists) {
				err = a.call(ctx, http.MethodPost, "user/secret", types.NewSecret{Name: name}, &r)
			}
			if err != nil {
				return nil, fmt.Errorf("user %s: %w", name, err)
			}
			secrets[name] = r.Secret
		}
	}
	return secrets, nil
}

// call sends a request. body and answer may be nil.
func (a demoAPI) call(ctx context.Context, method, path string, body, answer any) error {
	var text bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&text).Encode(body); err != nil {
			return err
		}
	}
	r, err := http.NewRequestWithContext(ctx, method, "http://"+a.addr+"/api/v1/"+path, &text)
	if err != nil {
		return err
	}
	token, err := types.ReadToken(a.tokenFile)
	if err != nil {
		return err
	}
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	r.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	switch {
	case resp.StatusCode == http.StatusConflict:
		return errExists
	case resp.StatusCode != http.StatusOK:
		var p types.Problem
		_ = json.NewDecoder(resp.Body).Decode(&p) // the status says enough without it
		return fmt.Errorf("%s: %s", resp.Status, p.Detail)
	case answer == nil:
		return nil
	}
	return json.NewDecoder(resp.Body).Decode(answer)
}
