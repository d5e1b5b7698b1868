package userfile

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/md5"
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/auth"
)

// wantLogin checks that a user was read so that its password works, and another one does not.
func wantLogin(t *testing.T, u User, password string) {
	t.Helper()
	if u.Password == password {
		return
	}
	for _, given := range []string{password, "other"} {
		c := &access.Credentials{Username: u.Name, HasUsername: true, Password: []byte(given), HasPassword: true, Peer: &access.Peer{}}
		if _, err := auth.NewVerifier(noMemory{}).Match(t.Context(), c, u.Hashes); (err == nil) != (given == password) {
			t.Errorf("%+v with the password %q: %v", u, given, err)
		}
	}
}

func TestEMQXUserFiles(t *testing.T) {
	derived, _ := pbkdf2.Key(sha256.New, "pw", []byte("00ff"), 10, 32)
	bcrypt, _ := auth.NewHash("bcrypt", []byte("pw"))
	for option, hash := range map[string]string{
		"sha256:suffix": fmt.Sprintf("%x", sha256.Sum256([]byte("pw00ff"))), "sha256:prefix": fmt.Sprintf("%X", sha256.Sum256([]byte("00ffpw"))),
		"md5:disable": fmt.Sprintf("%x", md5.Sum([]byte("pw"))), "pbkdf2:sha256:10": fmt.Sprintf("%x", derived), "plain:prefix": "00ffpw", "bcrypt": bcrypt,
	} {
		h, err := ParseEMQXHash(option)
		if err != nil {
			t.Fatal(err)
		}
		for _, format := range []string{"user_id,password_hash,salt,is_superuser\nann,%s,00ff,true\n", "[\n" + `{"user_id":"ann","password_hash":%q,"salt":"00ff","is_superuser":true}]`} {
			f := mustRead(t, fmt.Sprintf(format, hash), Options{EMQXHash: h})
			if len(f.Users) != 1 || f.Users[0].Line != 2 || f.Users[0].NeedsSecret || len(f.Notes) != 1 || !strings.Contains(f.Notes[0].Text, "is_superuser") {
				t.Fatalf("%s: %+v", option, f)
			}
			wantLogin(t, f.Users[0], "pw")
		}
	}
}

func TestEMQX4Export(t *testing.T) {
	salted := base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "\xff\x00ab%x", sha256.Sum256([]byte("\xff\x00abpw"))))
	f := mustRead(t, fmt.Sprintf(`{"version": "4.4", "users": [{"username": "admin", "password": %q}], "auth_mnesia": [
		{"login": "ann", "type": "username", "is_superuser": true, "password": %[1]q},
		{"login": "pump", "type": "clientid", "password": %[1]q}]}`, salted), Options{})
	if len(f.Users) != 1 || len(f.Refused) != 1 || f.Refused[0].Line != 3 || !strings.Contains(f.Notes[0].Text, "bans and access rules are not carried over") || len(f.Notes) != 2 {
		t.Fatalf("%+v", f)
	}
	wantLogin(t, f.Users[0], "pw")
}

// emqxTableFixture is a backup that Mnesia has written: see testdata/make_table.escript.
func emqxTableFixture(t testing.TB) []byte {
	table, err := os.ReadFile("testdata/" + emqxTable)
	if err != nil {
		t.Fatal(err)
	}
	return table
}

func emqxBackup(table []byte, config string) []byte {
	var out bytes.Buffer
	zip := gzip.NewWriter(&out)
	archive := tar.NewWriter(zip)
	for name, contents := range map[string][]byte{"mnesia/" + emqxTable: table, "cluster.hocon": []byte(config)} {
		archive.WriteHeader(&tar.Header{Name: "emqx-export/" + name, Size: int64(len(contents))})
		archive.Write(contents)
	}
	archive.Close()
	zip.Close()
	return out.Bytes()
}

func TestEMQXBackup(t *testing.T) {
	const config = `authentication = [
  {backend = mysql, mechanism = password_based, query = "{ ${username} ]", password_hash_algorithm {name = md5, salt_position = prefix}},
  {
    backend = built_in_database
    mechanism = "password_based"
    password_hash_algorithm {name = sha256, salt_position = suffix}
    user_id_type = username
  }
]
`
	table := emqxTableFixture(t)
	backup := emqxBackup(table, config)
	f := mustRead(t, string(backup), Options{})
	if len(f.Users) != 2 || f.Users[1].Name != "jürgen" || len(f.Refused) != 1 || f.Refused[0].User != "local" || len(f.Notes) != 2 {
		t.Fatalf("%+v", f)
	}
	for _, u := range f.Users {
		wantLogin(t, u, "pw-"+u.Name)
	}
	for want, data := range map[string][]byte{
		"--emqx-hash":          emqxBackup(table, ""),
		"by Client Identifier": emqxBackup(table, strings.Replace(config, "= username", "= clientid", 1)),
		"table of users":       emqxBackup(table[:len(table)-1], config),
		"incomplete":           backup[:len(backup)-4],
	} {
		if _, err := Read(data, Options{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

// noMemory makes a Verifier hash each password.
type noMemory struct{}

func (noMemory) Recall(*access.Credentials, string) (isRight, isKnown bool) { return false, false }
func (noMemory) Remember(*access.Credentials, string)                       {}
