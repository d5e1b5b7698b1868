package operate

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
)

// certificateFlag returns --certificate as the API takes it, "" if it is not given.
func certificateFlag(cmd *cobra.Command, user string) (string, error) {
	const want = "want the file or the SHA-256 fingerprint of a certificate, none or any"
	flag := cmd.Flag("certificate")
	value := flag.Value.String()
	if flag.Changed && value == "" { // an unset shell variable must not admit a stolen certificate
		return "", cli.Usage(errors.New("--certificate is empty: " + want))
	}
	if pin, err := users.ParsePin(value); err == nil {
		return pin, nil
	}
	c, err := readCertificateOf(user, value)
	if err != nil {
		return "", cli.Usage(fmt.Errorf("--certificate: %w; %s", err, want))
	}
	// The file of the stolen certificate had the same name.
	printNote(cmd, fmt.Sprintf("%s is valid from %s until %s", value, endText(c.NotBefore), endText(c.NotAfter)))
	return users.Fingerprint(c), nil
}

// readCertificateOf returns the certificate of a user from a file, which may also have its chain and key.
func readCertificateOf(user, path string) (found *x509.Certificate, _ error) {
	text, err := filewatch.ReadPEM(path)
	if err != nil {
		return nil, err
	}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		switch c, err := x509.ParseCertificate(block.Bytes); {
		case err != nil || !users.HasName(c, user):
		case found != nil && !found.Equal(c):
			return nil, fmt.Errorf("%s has several certificates with the name %q", path, user)
		default:
			found = c
		}
	}
	if found == nil {
		return nil, fmt.Errorf("%s has no certificate with the name %q", path, user)
	}
	return found, nil
}
