package tokenbucket

import (
	"testing"
	"time"
)

func TestDebtIsPaidAtTheRate(t *testing.T) {
	b := Bucket{Rate: 4, Tokens: -2}
	if zero, one := b.Until(0), b.Until(1); zero != 500*time.Millisecond || one != 750*time.Millisecond {
		t.Errorf("%v until the debt is paid, %v until there is a token", zero, one)
	}
	if b.Fill(750*time.Millisecond, 3); b.Tokens != 1 || b.Until(1) != 0 {
		t.Errorf("after that it has %v tokens", b.Tokens)
	}
	if b.Fill(time.Hour, 3); b.Tokens != 3 {
		t.Errorf("with a burst of 3 it has %v tokens", b.Tokens)
	}
}

func TestLongWaitDoesNotOverflow(t *testing.T) {
	b := Bucket{Rate: 1e-9, Tokens: -1e9}
	if wait := b.Until(0); wait < 100*365*24*time.Hour {
		t.Errorf("it waits for %v", wait)
	}
}
