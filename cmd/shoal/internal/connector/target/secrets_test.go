package target

import (
	"errors"
	"io"
	"testing"
)

func TestPasswordIsMasked(t *testing.T) {
	for _, x := range [][3]string{
		{"hunter2", `wrong password "hunter2"`, `wrong password "***"`},
		{`a"b c`, `a\"b c, a%22b+c or YSJiIGM=`, "***, *** or ***="},
		{"correct-horse-battery", "correct-hor...", "***..."},
		{"on", "wrong login: on", "wrong login: ***"},
		{"", "no password", "no password"},
	} {
		if got := Password(x[0]).Mask(x[1]); got != x[2] {
			t.Errorf("%q: got %q, want %q", x[0], got, x[2])
		}
	}
	if err := Password("EOF").MaskError(WithQuote(io.EOF, "an EOF")); FullText(err) != "***: an ***" || !errors.Is(err, io.EOF) {
		t.Error(FullText(err))
	}
}
