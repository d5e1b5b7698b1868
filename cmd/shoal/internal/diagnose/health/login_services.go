package health

import (
	"fmt"
	"time"
)

// LoginService is a server on which logins depend, and which keeps failing: see auth.Failure.
type LoginService struct {
	Purpose     string
	Host, Error string
	Since       time.Time
	Clients     []string `json:",omitempty"`
}

// APIKeys is the Purpose of the server with the keys of http-jwt.
const APIKeys = "API keys"

// loginServiceTexts has for each purpose the name of the server, and what its failure costs.
var loginServiceTexts = map[string][2]string{
	"logins": {"The HTTP back end for logins", "Its clients cannot log in."},
	"topics": {"The HTTP back end for topics", "Cached answers serve on for the time of grace. A client that needs another is disconnected."},
	"keys":   {"The server with the keys of tokens", "Keys that a node has fetched before serve until max-age. Other tokens are refused."},
	APIKeys:  {"The server with the keys of http-jwt", "Keys that a node has fetched before serve for a day, and http-token-file still works."},
}

// failingLoginServices is only a notice if the server answers others: any stranger may be able to make it fail.
func failingLoginServices(f *Facts) (list []Problem) {
	for _, n := range f.Nodes {
		for _, s := range n.LoginServices {
			texts, known := loginServiceTexts[s.Purpose]
			if !known {
				texts[0] = "A server for logins"
			}
			p := Problem{subject: s.Purpose + " " + s.Host, Since: s.Since}
			if len(s.Clients) == 0 {
				p.hits(node(n.Node))
				p.Summary = fmt.Sprintf("%s at %s fails: %s. %s", texts[0], s.Host, s.Error, texts[1])
				p.Action = "Check that server, its URL in the configuration, and the network between the nodes and it."
			} else {
				for _, client := range s.Clients {
					p.hits(Party{"client", client})
				}
				p.subject, p.Severity = p.subject+" for some", Notice
				p.Summary = fmt.Sprintf("%s at %s answers others, but has failed for %v: %s.", texts[0], s.Host, p.Affected[0], s.Error)
				p.Action = `Look for these clients in that server's log. It should answer "deny" for a client that it does not know.`
			}
			list = merge(list, p)
		}
	}
	return list
}
