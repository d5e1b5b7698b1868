package e2e

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kfake"
)

// The hooks of TestManual start these servers, within the network of their page.
func init() {
	commands["manual-webhook"] = manualWebhook
	commands["manual-kafka"] = manualKafka
}

// manualWebhook answers with the status in the file "status", and prints the bodies that it accepts. To those it
// answers with the JSON in the file "answer", if there is one.
func manualWebhook(args []string) int {
	fmt.Fprintln(os.Stderr, http.ListenAndServeTLS(args[0], "web.crt", "web.key", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		text, _ := os.ReadFile("status")
		if status, err := strconv.Atoi(strings.TrimSpace(string(text))); err == nil && status != http.StatusOK {
			w.WriteHeader(status)
		} else if body, _ := io.ReadAll(r.Body); r.Header.Get("Content-Type") == "application/json" {
			fmt.Println(string(body))
			if answer, err := os.ReadFile("answer"); err == nil {
				w.Header().Set("Content-Type", "application/json")
				w.Write(answer)
			}
		}
	})))
	return 1
}

func manualKafka(args []string) int {
	listen := func(network, _ string) (net.Listener, error) { return net.Listen(network, args[0]) }
	if _, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, args[1:]...), kfake.ListenFn(listen)); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	select {}
}
