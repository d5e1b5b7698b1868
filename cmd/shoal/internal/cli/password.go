package cli

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/term"
)

// AskPassword reads a password. A terminal does not show it. If twice is set, the user must
// type it twice.
func AskPassword(in io.Reader, prompt io.Writer, stdin, twice bool) ([]byte, error) {
	if stdin {
		line, err := bufio.NewReader(in).ReadBytes('\n')
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, fmt.Errorf("read password: %w", err)
		}
		return bytes.TrimRight(bytes.TrimPrefix(line, []byte("\ufeff")), "\r\n"), nil // PowerShell may send a byte order mark
	}
	terminal, ok := in.(*os.File)
	if !ok || !term.IsTerminal(int(terminal.Fd())) {
		return nil, Usage(errors.New("cannot ask for the password without a terminal; pass it with --stdin"))
	}
	ask := func(text string) ([]byte, error) {
		fmt.Fprint(prompt, text)
		defer fmt.Fprintln(prompt)
		return term.ReadPassword(int(terminal.Fd()))
	}
	password, err := ask("Password: ")
	if err != nil || !twice {
		return password, err
	}
	again, err := ask("Again: ")
	if err == nil && !bytes.Equal(password, again) {
		err = errors.New("the passwords differ")
	}
	return password, err
}
