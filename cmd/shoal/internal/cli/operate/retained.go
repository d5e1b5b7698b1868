package operate

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
)

func retainedShowCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "show TOPIC", Short: "Show a retained message: its content, age and publisher", Args: cobra.ExactArgs(1),
	}
	a := apiFlags(cmd)
	output := cli.OutputFlag(cmd, "table")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		m := new(types.RetainedMessage)
		if err := a.call(cmd.Context(), "show a retained message", http.MethodGet, "/api/v1/retained/message?"+url.Values{"topic": args}.Encode(), nil, m); err != nil {
			return err
		}
		return output.Write(cmd.OutOrStdout(), m, func(w io.Writer) error { return writeRetainedMessage(w, m) })
	}
	return cmd
}

func writeRetainedMessage(out io.Writer, m *types.RetainedMessage) error {
	publisher := "the HTTP API"
	if m.Publisher != "" {
		publisher = "client " + quoteName(m.Publisher)
	}
	w := cli.NewTableWriter(out)
	fmt.Fprintf(w, "topic\t%s\n", quoteName(m.Topic))
	fmt.Fprintf(w, "published\t%s ago by %s, QoS %d\n", secondsText(m.AgeSeconds), publisher, m.QoS)
	if m.ExpiresSeconds != nil {
		fmt.Fprintf(w, "expires\tin %s\n", secondsText(*m.ExpiresSeconds))
	}
	if len(m.PayloadBase64) > 0 {
		fmt.Fprintf(w, "base64\t%s\n", base64.StdEncoding.EncodeToString(m.PayloadBase64))
	} else {
		payload := m.Payload
		if strings.ContainsFunc(payload, func(r rune) bool { return !strconv.IsPrint(r) }) {
			payload = strconv.Quote(payload) // it may have several lines, or change the terminal
		}
		fmt.Fprintf(w, "payload\t%s\n", payload)
	}
	return w.Flush()
}
