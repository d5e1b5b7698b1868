package users

import (
	"fmt"
	"testing"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/cluster/directory"
)

func loginOf(user, password string) *access.Credentials {
	return &access.Credentials{Username: user, Password: []byte(password)}
}

// TestSealProvesOneLogin: it holds for one user, hash and password, and is no password itself.
func TestSealProvesOneLogin(t *testing.T) {
	r := newRemembered()
	r.Remember(loginOf("ann", "right"), "hash")
	list, _ := r.page(0)
	stolen := seal(list[0].Seal)
	r.add(secretID{"bob", directory.SecretSum("hash")}, stolen)
	r.add(secretID{"ann", directory.SecretSum("new hash")}, stolen)
	for _, c := range []struct {
		user, password, hash string
		isRight, isKnown     bool
	}{
		{"ann", "right", "hash", true, true},
		{"ann", "wrong", "hash", false, true},
		{"ann", string(stolen[:]), "hash", false, true},
		{"ann", string(stolen[sealKeyBytes:]), "hash", false, true},
		{"ann", "right", "new hash", false, true},
		{"bob", "right", "hash", false, true},
		{"eve", "right", "hash", false, false},
	} {
		if isRight, isKnown := r.Recall(loginOf(c.user, c.password), c.hash); isRight != c.isRight || isKnown != c.isKnown {
			t.Errorf("%+v: right %t, known %t", c, isRight, isKnown)
		}
	}
}

// TestPagesHaveEachSealOnce: also one that was made twice.
func TestPagesHaveEachSealOnce(t *testing.T) {
	const count = 2*pageProofs + 1
	r, got := newRemembered(), 0
	for i := range 2 * count {
		r.Remember(loginOf(fmt.Sprint(i%count), "right"), "hash")
	}
	for list, last := r.page(0); len(list) > 0; list, last = r.page(last) {
		if len(list) > pageProofs || list[0].User != fmt.Sprint(got) {
			t.Fatalf("after %d a page has %d from %s on", got, len(list), list[0].User)
		}
		got += len(list)
	}
	if got != count {
		t.Errorf("%d seals, want %d", got, count)
	}
}
